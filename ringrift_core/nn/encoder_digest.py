"""The digest of the input planes (features.py), stored with each net: nets for other planes are refused.

It is written down here, so that it is known without computing the planes. tests/unit/nn/test_planes.py recomputes it
and prints the expected value.
"""

ENCODER_DIGESTS = {1: "planes-d9e228a0d6ea", 2: "planes-3b74c330c539"}  # by net version
