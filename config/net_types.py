"""Net sizes and versions as validated fields; apart from net_sizes.py, which commands import without pydantic."""

from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from config.net_sizes import CUSTOM_SIZES, NET_VERSION, normalize_size

NetVersion = Annotated[int, Field(ge=1, le=NET_VERSION)]
CustomSize = Annotated[str, AfterValidator(normalize_size), Field(json_schema_extra={"allowed": CUSTOM_SIZES})]
NetSize = Literal["nano", "micro", "small", "base", "large", "huge"] | CustomSize
