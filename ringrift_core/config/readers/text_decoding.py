"""Decodes the text files that people write."""

import io


def decode_text(content: bytes, name: str) -> str:
    r"""Decode UTF-8, drop a byte-order mark and convert line ends to `\n`. A ValueError calls the file `name`."""
    try:
        return io.TextIOWrapper(io.BytesIO(content), "utf-8-sig").read()
    except UnicodeDecodeError as error:
        raise ValueError(f"{name}: not UTF-8 at byte {error.start}; if this is a text file, save it as UTF-8") from None
