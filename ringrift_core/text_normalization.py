"""Replaces typographic characters in typed or pasted text by the plain ones that names and plies are written in.

Word processors, phones and East Asian keyboards insert other characters where a program expects ASCII. Only characters
with one plain equivalent are replaced; the caller checks whether the result means anything.
"""

from unicodedata import normalize

ASCII_REPLACEMENTS = str.maketrans(
    {
        **dict.fromkeys("\u2010\u2011\u2012\u2013\u2014\u2212", "-"),  # hyphens, dashes, the minus sign
        **dict.fromkeys("\u200b\u200c\u200d\u2060\ufeff\u00ad", ""),  # characters without width
        "\u00d7": "*",  # the multiplication sign
        "\u2192": ">",  # the arrow that word processors make of ->
    }
)


def to_plain_characters(text: str) -> str:
    """The text in plain characters, with single spaces between its words and none around them."""
    plain = normalize("NFKC", text).translate(ASCII_REPLACEMENTS)  # NFKC also replaces full-width characters
    return " ".join(plain.split())


def normalize_keyword(text: str) -> str:
    """Normalize a typed keyword for comparison with a list of choices: ` Nano` becomes `nano`."""
    return to_plain_characters(text).lower()
