"""Text files in the encodings and with the line ends that programs give them."""

import codecs

import pytest

from ringrift_core.config.readers.text_decoding import decode_text

TEXT = "größe: 1\nb: 2\n"


@pytest.mark.parametrize(
    "content",
    [
        TEXT.encode(),
        TEXT.encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.replace("\n", "\r\n").encode(),
        TEXT.replace("\n", "\r").encode(),
        TEXT.replace("\n", "\r\n").encode("utf-16"),
    ],
)
def test_a_text_is_the_same_in_every_encoding_that_it_names_and_with_every_line_end(content):
    assert decode_text(content, "f") == TEXT


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"a\r\nb\xf6c", "f: byte 4 (line 2) is not UTF-8; it may be from a Windows code page; save the file as UTF-8"),
        (b"\xf6", "f: byte 0 (line 1) is not UTF-8"),
        (b"a\r\r\xf6", "f: byte 3 (line 3) is not UTF-8"),
        (TEXT.encode("utf-16-le"), "f: byte 4 (line 1) is not UTF-8"),
        ("a: 1".encode("utf-16-le"), "f: not a text file, or UTF-16 without a byte-order mark; save the file as UTF-8"),
        (
            "a: 1".encode("utf-16")[:-1],
            "f: its byte-order mark indicates UTF-16, but byte 8 is not valid in that encoding; save the file",
        ),
        (b"\xef\xbb\xbf\xff", "f: its byte-order mark indicates UTF-8, but byte"),
    ],
)
def test_an_encoding_that_is_not_certain_is_refused_with_its_cause(content, message):
    with pytest.raises(ValueError, match="save the file as UTF-8") as raised:
        decode_text(content, "f")
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("written", "text"),
    [
        ("\u00a0a:\u00a01\u00a0", " a: 1 "),
        ("a\u00a0= \u202f1\u00a0\nb", "a =  1 \nb"),
        ('{"a":\u00a0[1,\u00a02\u00a0]\u00a0}', '{"a": [1, 2 ] }'),
        ("a: My\u00a0Folder", "a: My\u00a0Folder"),
        ('{"a:\u00a0\\"b\u00a0":\u00a01}', '{"a:\u00a0\\"b\u00a0": 1}'),
        ("a: 'b:\u00a0c\u00a0'\u00a0", "a: 'b:\u00a0c\u00a0' "),
        ("# don't\u00a0\nit's:\u00a01", "# don't \nit's: 1"),
    ],
)
def test_no_break_spaces_are_white_space_between_values_only(written, text):
    assert decode_text(written.encode(), "f") == text
