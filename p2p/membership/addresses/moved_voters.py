"""MovedVoterFinder: finds voters that have new addresses in the list of peers, and recognises them by their keys.

If all machines get new addresses, the voters cannot agree on new member records, because they reach no majority.
Restarting them with a new list of peers is then enough. What is found here is used until a voter's record changes.
"""

import asyncio
import secrets
from collections.abc import Collection, Mapping, Sequence

from managers.state.ports import StateSource
from managers.state.records.members import Member
from p2p.membership.addresses.dial_back import NONCE_BYTES, KeyProofRequest, KeyProofRequester, is_valid_proof
from ringrift_core.errors import RingriftError

CONCURRENCY_MAX = 16  # addresses that are probed at once


class MovedVoterFinder:
    """Finds moved voters for one node; call `locate_voters` often."""

    def __init__(self, peers: Sequence[str], prover: KeyProofRequester, source: StateSource) -> None:
        """Create a finder that searches `peers`, the addresses in the settings."""
        self._peers = peers
        self._prover = prover
        self._source = source
        # By node: the addresses in its member record, and the address at which it was found.
        self._moves: dict[str, tuple[Sequence[str], str]] = {}

    @property
    def new_addresses(self) -> Mapping[str, str]:
        """The new addresses of nodes whose member records still have the old ones."""
        members = self._source.state.members
        return {
            node: address
            for node, (recorded, address) in self._moves.items()
            if node in members and members[node].addresses == recorded
        }

    async def locate_voters(self, missing: Collection[str]) -> None:
        """Look for the `missing` voters at those peers' addresses that are in no member record."""
        members = self._source.state.members
        missing_voters = [members[node] for node in missing if node in members]
        recorded_addresses = {address for member in members.values() for address in member.addresses}
        unknown_addresses = [address for address in self._peers if address not in recorded_addresses]
        if not missing_voters:
            return

        semaphore = asyncio.Semaphore(CONCURRENCY_MAX)

        async def probe(address: str) -> None:
            async with semaphore:
                member = await self._identify_member_at(address, missing_voters)
            if member is not None:
                self._moves[member.node] = member.addresses, address

        await asyncio.gather(*(probe(address) for address in unknown_addresses))

    async def _identify_member_at(self, address: str, voters: Sequence[Member]) -> Member | None:
        request = KeyProofRequest(nonce=secrets.token_hex(NONCE_BYTES))
        try:
            proof = await self._prover.request_key_proof(address, request)
        except RingriftError:
            return None
        return next(
            (voter for voter in voters if voter.public_key and is_valid_proof(voter.public_key, request, proof)), None
        )
