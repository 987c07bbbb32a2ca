"""Decodes text files as editors, Windows and spreadsheets save them.

A byte-order mark names the encoding; without one the file is UTF-8. Any other encoding is refused, since a file in a
code page does not say which one it is.
"""

import codecs
import re

ENCODING_BY_BOM = {  # UTF-32 first: its little-endian mark begins with that of UTF-16
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
# Binary files get their own error, because the usual advice to save as UTF-8 would destroy them.
BINARY_SIGNATURES = {
    b"SQLite format 3\0": "a SQLite database",
    b"\x37\x7f\x06": "the write-ahead log of a SQLite database",
    b"\x18\xe2\x2d\0": "the shared-memory file of a SQLite database",
    b"PK\x03\x04": "a ZIP archive, such as a checkpoint or a spreadsheet",
    b"\x80\x02": "a Python pickle",
    b"\x1f\x8b": "a gzip archive",
    b"\x89HDF": "an HDF5 file",
    b"\x93NUMPY": "a NumPy array",
}
NO_BREAK_SPACES = "\u00a0\u2007\u202f"
QUOTED = r'"(?:[^"\\\n]|\\.)*+"?' + r"|(?<!\w)'[^'\n]*'?"  # an unclosed quote ends with its line
# No-break spaces at either end of a line, next to other white space, or next to a character that separates values
BETWEEN_VALUES = rf"(?:^|(?<=[\s:=,\[{{}}\]]))[{NO_BREAK_SPACES}]+|[{NO_BREAK_SPACES}]+(?=[\s:=,}}\]]|$)"
QUOTED_OR_BETWEEN = re.compile(f"({QUOTED})|{BETWEEN_VALUES}", re.MULTILINE)


def decode_text(content: bytes, name: str) -> str:
    r"""Decode the content of a file, removing a byte-order mark and converting line ends to `\n`.

    No-break spaces between values become ordinary ones; those within quotes or between two words stay. ValueError when
    the file is neither UTF-8 nor in the encoding of its byte-order mark. It gives the cause and what to do, and calls
    the file `name`.
    """
    for signature, kind in BINARY_SIGNATURES.items():
        if content.startswith(signature):
            raise ValueError(f"{name}: not a text file, but {kind}; keep it unchanged, and choose another file")
    encoding = next((codec for mark, codec in ENCODING_BY_BOM.items() if content.startswith(mark)), "utf-8")
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        reason = _describe_decode_error(content, encoding, error.start)
        raise ValueError(f"{name}: {reason}; save the file as UTF-8") from None
    if "\0" in text:
        raise ValueError(f"{name}: not a text file, or UTF-16 without a byte-order mark; save the file as UTF-8")

    text = text.replace("\r\n", "\n").replace("\r", "\n")
    if any(space in text for space in NO_BREAK_SPACES):
        text = QUOTED_OR_BETWEEN.sub(lambda match: match[1] or " " * len(match[0]), text)
    return text


def _describe_decode_error(content: bytes, encoding: str, start: int) -> str:
    if encoding != "utf-8":
        label = encoding.removesuffix("-sig").upper()
        return f"its byte-order mark indicates {label}, but byte {start} is not valid in that encoding"
    line = len(content[: start + 1].splitlines())
    return f"byte {start} (line {line}) is not UTF-8; it may be from a Windows code page"
