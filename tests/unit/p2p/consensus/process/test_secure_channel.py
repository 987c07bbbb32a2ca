"""The channel between voters: who may be at the other end, and that no byte of it can be touched."""

from dataclasses import replace

import msgpack
import pytest

from p2p.consensus.process import secure_channel as module
from p2p.consensus.process.secure_channel import (
    FRAME_BYTES_MAX,
    HELLO_BYTES_MAX,
    LENGTH,
    LENGTH_SEALED_BYTES,
    TAG_BYTES,
    ChannelError,
    HandshakeHello,
    SecureChannel,
    decode_hello,
    encode_hello,
)
from tests.support.nodes.guarded_node import CLUSTER, node_key
from tests.support.nodes.voter_channels import (
    KEYS,
    A,
    B,
    accepting_channel,
    connect_channels,
    dialing_channel,
    run_handshake,
    voter_identity,
)

FRAMES = (b"one", b"", b"x" * 1000, b"last")


def test_both_sides_know_each_other_and_frames_go_both_ways():
    one, other = connect_channels()
    for source, target in ((one, other), (other, one)):
        assert target.receive(b"".join(map(source.encrypt_frame, FRAMES))).frames == FRAMES


def test_bytes_may_come_in_any_pieces():
    one, other = dialing_channel(), accepting_channel()

    def given(channel: SecureChannel, content: bytes) -> bytes:
        return b"".join(channel.receive(bytes([byte])).reply for byte in content)

    stream = given(one, given(other, one.start_handshake())) + b"".join(map(one.encrypt_frame, FRAMES))
    assert [frame for byte in stream for frame in other.receive(bytes([byte])).frames] == list(FRAMES)


def test_the_dialler_may_send_frames_right_behind_its_proof():
    one, other = dialing_channel(), accepting_channel()
    proof = one.receive(other.receive(one.start_handshake()).reply).reply
    assert other.receive(proof + one.encrypt_frame(b"early")).frames == (b"early",)


def test_nothing_is_said_before_a_known_voter_has_said_hello():
    assert accepting_channel().start_handshake() == b""
    assert accepting_channel().receive(dialing_channel().start_handshake()[:-1]).reply == b""


def test_what_is_said_is_not_in_the_bytes():
    one, _ = connect_channels()
    assert b"secret" not in one.encrypt_frame(b"a secret command")
    assert connect_channels(seed=1)[0].encrypt_frame(b"same") != connect_channels(seed=5)[0].encrypt_frame(b"same")


@pytest.mark.parametrize("bit", [1, 0x80])
def test_any_bit_changed_in_the_handshake_ends_it(bit: int):
    first, second, third = run_handshake(dialing_channel(), accepting_channel())

    def refused(step: int, place: int) -> bool:
        """Whether the handshake stands still or ends when one byte of one of its steps is another."""
        one, other = dialing_channel(), accepting_channel()
        sent = [first, second, third]
        damaged = bytearray(sent[step])
        damaged[place] ^= bit
        sent[step] = bytes(damaged)
        try:
            reply = other.receive(sent[0]).reply
            proof = one.receive(sent[1] if step == 1 else reply).reply if reply else b""
            if step == 0 and proof:
                other.receive(proof)
            elif step == 2:
                other.receive(sent[2])
        except ChannelError:
            return True
        return one.peer is None and other.peer is None

    for step, content in enumerate((first, second, third)):
        assert [place for place in range(len(content)) if not refused(step, place)] == []


@pytest.mark.parametrize("bit", [1, 0x80])
def test_any_bit_changed_in_frames_ends_the_connection(bit: int):
    content = b"".join(map(connect_channels()[0].encrypt_frame, (b"first", b"second")))
    first = LENGTH_SEALED_BYTES + TAG_BYTES + len(b"first")
    for place in range(len(content)):
        _, other = connect_channels()
        damaged = bytearray(content)
        damaged[place] ^= bit
        if place >= first:
            assert other.receive(bytes(damaged[:first])).frames == (b"first",)
            damaged = damaged[first:]
        with pytest.raises(ChannelError, match="failed authentication"):
            other.receive(bytes(damaged))


def test_a_frame_that_comes_again_ends_the_connection():
    one, other = connect_channels()
    frame = one.encrypt_frame(b"once")
    assert other.receive(frame).frames == (b"once",)
    with pytest.raises(ChannelError):
        other.receive(frame)


def test_frames_in_another_order_end_the_connection():
    one, other = connect_channels()
    first, second = one.encrypt_frame(b"1"), one.encrypt_frame(b"2")
    with pytest.raises(ChannelError):
        other.receive(second + first)


def test_a_frame_left_out_ends_the_connection():
    one, other = connect_channels()
    one.encrypt_frame(b"lost")
    with pytest.raises(ChannelError):
        other.receive(one.encrypt_frame(b"next"))


def test_a_frame_sent_back_ends_the_connection():
    one, _ = connect_channels()
    with pytest.raises(ChannelError):
        one.receive(one.encrypt_frame(b"mine"))


def test_a_frame_of_another_connection_ends_this_one():
    old, _ = connect_channels(seed=1)
    _, new = connect_channels(seed=11)
    with pytest.raises(ChannelError):
        new.receive(old.encrypt_frame(b"then"))


def test_a_whole_connection_played_again_is_refused_with_no_frame_taken():
    one, other = dialing_channel(), accepting_channel()
    first, _, proof = run_handshake(one, other)
    again = accepting_channel(seed=99)
    assert again.receive(first).reply
    with pytest.raises(ChannelError):
        again.receive(proof + one.encrypt_frame(b"take this twice"))
    assert again.peer is None


@pytest.mark.parametrize("cut", [1, LENGTH_SEALED_BYTES, LENGTH_SEALED_BYTES + 1, LENGTH_SEALED_BYTES + TAG_BYTES + 3])
def test_a_frame_that_is_cut_off_never_comes(cut: int):
    one, other = connect_channels()
    assert other.receive(one.encrypt_frame(b"half")[:cut]).frames == ()


def test_somebody_with_another_key_is_refused_on_either_side():
    with pytest.raises(ChannelError, match="voter-a: its key does not match"):
        run_handshake(dialing_channel(voter_identity(A, key=node_key("mallory"))), accepting_channel())
    with pytest.raises(ChannelError, match="voter-b: its key does not match"):
        run_handshake(dialing_channel(), accepting_channel(voter_identity(B, key=node_key("mallory"))))


def test_somebody_unknown_is_refused_before_anything_is_answered():
    with pytest.raises(ChannelError, match="not a known voter"):
        run_handshake(dialing_channel(voter_identity("stranger")), accepting_channel())


def test_a_voter_that_is_forgotten_during_the_handshake_is_refused():
    keys = dict(KEYS)
    one, other = dialing_channel(), accepting_channel(keys=keys)
    proof = one.receive(other.receive(one.start_handshake()).reply).reply
    keys.clear()
    with pytest.raises(ChannelError, match="its key does not match"):
        other.receive(proof)


def test_another_cluster_is_refused_and_named():
    with pytest.raises(ChannelError, match=f"'voter-a' belongs to the cluster 'c-2', this node to {CLUSTER}"):
        run_handshake(dialing_channel(voter_identity(A, cluster="c-2")), accepting_channel())


def test_another_voter_than_the_one_dialled_is_refused():
    keys = {**KEYS, "voter-c": node_key("voter-c").public}
    with pytest.raises(ChannelError, match="expected voter-c at this address, but 'voter-b' responded"):
        run_handshake(dialing_channel(to="voter-c", keys=keys), accepting_channel())


@pytest.mark.parametrize("version", [5, module.PROTOCOL_VERSION + 1])
def test_a_voter_of_another_release_is_refused(monkeypatch, version):
    new = accepting_channel()
    monkeypatch.setattr(module, "PROTOCOL_VERSION", version)
    with pytest.raises(ChannelError, match="install the newer release"):
        run_handshake(dialing_channel(), new)


def test_a_hello_sent_back_is_refused():
    one = dialing_channel()
    with pytest.raises(ChannelError, match="echoed this node's handshake"):
        one.receive(one.start_handshake())
    mirrored = replace(decode_hello(one.start_handshake()[LENGTH.size :]), side="acceptor")
    for node in (A, B):
        content = encode_hello(replace(mirrored, node=node))
        with pytest.raises(ChannelError, match="echoed this node's handshake"):
            dialing_channel().receive(LENGTH.pack(len(content)) + content)


def test_two_diallers_do_not_meet():
    with pytest.raises(ChannelError, match="echoed"):
        dialing_channel().receive(dialing_channel(voter_identity(B), to=A, seed=7).start_handshake())


def test_a_proof_of_one_side_is_none_of_the_other():
    """Who holds no key cannot answer a dialler with what the dialler itself has signed elsewhere."""
    one, other = dialing_channel(), accepting_channel()
    one.receive(other.receive(one.start_handshake()).reply)
    transcript = one._transcript
    signed = {
        side: voter_identity(B).key.sign(module._build_signed_bytes(side, transcript)) for side in module.HandshakeSide
    }
    assert signed[module.HandshakeSide.DIALLER] != signed[module.HandshakeSide.ACCEPTOR]
    victim = dialing_channel()
    victim._transcript, victim._claimed = transcript, B
    with pytest.raises(ChannelError, match="its key does not match"):
        victim._verify_identity_proof(signed[module.HandshakeSide.DIALLER])


def test_an_ephemeral_key_of_low_order_is_refused():
    content = encode_hello(
        HandshakeHello("dialler", module.PROTOCOL_VERSION, module.PROTOCOL_VERSION, CLUSTER, A, bytes(32), bytes(16))
    )
    with pytest.raises(ChannelError, match="its key is unusable"):
        accepting_channel().receive(LENGTH.pack(len(content)) + content)


def test_a_stranger_can_make_nobody_wait_for_more_than_a_hello():
    with pytest.raises(ChannelError, match="did not start with a voter's handshake"):
        accepting_channel().receive(LENGTH.pack(HELLO_BYTES_MAX + 1))
    with pytest.raises(ChannelError):
        accepting_channel().receive(b"GET /status HTTP/1.1\r\n")


def test_a_frame_that_is_too_large_is_neither_sealed_nor_waited_for(monkeypatch):
    one, other = connect_channels()
    monkeypatch.setattr(module, "FRAME_BYTES_MAX", 10)
    with pytest.raises(ChannelError, match="11 bytes is too large; the maximum is 10"):
        one.encrypt_frame(bytes(11))
    monkeypatch.setattr(module, "FRAME_BYTES_MAX", FRAME_BYTES_MAX)
    large = one.encrypt_frame(bytes(11))
    monkeypatch.setattr(module, "FRAME_BYTES_MAX", 10)
    with pytest.raises(ChannelError, match="a part of 11 bytes is too large"):
        other.receive(large[:LENGTH_SEALED_BYTES])


@pytest.mark.parametrize(
    "fields",
    [
        (),
        ("ringrift-raft/2", "dialler", 1, 1, CLUSTER, A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "observer", 1, 1, CLUSTER, A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", 2, 1, CLUSTER, A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", 0, 1, CLUSTER, A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", True, 1, CLUSTER, A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", 1, 1, "", A, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", 1, 1, CLUSTER, "n" * 65, bytes(32), bytes(16)),
        ("ringrift-raft/1", "dialler", 1, 1, CLUSTER, A, bytes(31), bytes(16)),
        ("ringrift-raft/1", "dialler", 1, 1, CLUSTER, A, bytes(32), "x" * 16),
        ("ringrift-raft/1", "dialler", 1, 1, CLUSTER, A, bytes(32), bytes(16), 0),
    ],
)
def test_a_hello_has_one_form(fields: tuple[object, ...]):
    with pytest.raises(ChannelError, match="did not start with a voter's handshake"):
        decode_hello(msgpack.packb(fields))


def test_a_channel_never_shows_its_keys():
    assert "key" not in repr(SecureChannel(voter_identity(A), KEYS.get, lambda count: b"k" * count)).lower()


def test_a_node_refuses_its_own_name():
    with pytest.raises(ChannelError, match="same name"):
        accepting_channel().receive(dialing_channel(voter_identity(B)).start_handshake())
