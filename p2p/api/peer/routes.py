"""The routes that nodes call on each other."""

from managers.audit.schedule import AuditRequest, AuditResult
from managers.cluster.heartbeat_table import NodeReport
from managers.files.file_ref import FileRef
from managers.jobs.log_tails import UPLOAD_BYTES_MAX, LogTailUpload
from managers.rental.deadlines import MachineDeadline
from managers.rental.ledger import Ledger
from managers.rental.proof.records import MachineCheckRequest, MachineCheckResponse
from managers.rental.spending_history import SpendingHistory
from managers.rental.traffic_costs import TrafficCounters
from managers.state.commands import CommandEnvelope
from p2p.api.route_spec import QueryParam, Route, deny_guests, get
from p2p.auth.principals import EVERYBODY, FETCHERS, NODES, READERS, WATCHERS, Principal
from p2p.consensus.nonvoter.polling_replica import ProposeResponse
from p2p.exchange.audits.shard_source import ShardListing
from p2p.exchange.manifests import ChunkDigestList, ManifestPage, RunCopyRef
from p2p.exchange.transfer.chain_planner import ChainParentRequest, ChainParentResponse
from p2p.membership.addresses.dial_back import DialBackRequest, DialBackResponse, KeyProof, KeyProofRequest
from p2p.membership.join.admission import JoinRequest, JoinResponse
from p2p.membership.join.bootstrap import AdoptedClusterId, NodeInfo
from p2p.membership.liveness.event_signing import BroadcastEvent
from p2p.membership.liveness.heartbeat_sender import HeartbeatResponse
from p2p.membership.member_admin import MemberActionProgress, SetPausedRequest
from p2p.membership.voters.divergence import StateDigests
from p2p.membership.voters.records import VotersResponse
from p2p.membership.voters.status_reports import VoterReport
from p2p.notify.schemas import LOGS_BYTES_MAX, SentNotificationLogs
from p2p.training.ddp_invitation import DdpInvitation
from p2p.training.protocol import WeightsRef

EVENT_BYTES_MAX = 16 << 10
COMMAND_BYTES_MAX = 1 << 20  # the size limit of a log record (managers/log/log_format.py)
MANIFEST_PARAMS = (
    QueryParam("kind", "only files of this kind: net, shard, match or gauntlet"),
    QueryParam("game", "a configuration"),
    QueryParam("cursor", "cursor for the next page: `next` from an earlier response"),
    QueryParam("receipts", "1: also report how this node has downloaded its champions"),
    QueryParam("unless", "`root` from an earlier response; if nothing has changed since then, no files are listed"),
    QueryParam(
        "since",
        "`root` from an earlier response; if possible, only the changes since then are returned, "
        "with the fields `since` and `gone` (removed files)",
    ),
)
CHUNKS = (QueryParam("bytes", "chunk size: a power of two from 65536 to 1048576 (the default)", number=True),)
WATCH = (
    QueryParam("since", "the latest state version that the caller has; 0: none", number=True),
    QueryParam("wait", "seconds to wait for a change, at most 30", number=True),
    QueryParam("dump", "version of a snapshot that the caller has partly downloaded", number=True),
    QueryParam("offset", "number of bytes of that snapshot that the caller already has", number=True),
    QueryParam("copied", "version of the copy of the state on the caller's disk; 0: none", number=True),
)
SHARD_PARAMS = (
    QueryParam("game", "only of this game"),
    QueryParam("after", "only those made since this unix time", number=True),
)
FROM = (QueryParam("from", "the calling node's address as it appears in the peer lists"),)
LANE = (QueryParam("lane", "`control` or `file` (default): whose limits apply"),)
GOSSIP = (QueryParam("key", "the caller's new X25519 key, in base64url"),)
PROPOSE_PARAMS = (
    QueryParam(
        "version",
        "state version that the command is based on; the voter waits until it has reached that version",
        number=True,
    ),
)

PEER_ROUTES = (
    get(
        "/manifest",
        "the files that this node shares, newest first, 500 per page, and the champions installed on it",
        ManifestPage,
        FETCHERS,
        MANIFEST_PARAMS,
    ),
    get(
        "/blobs/{sha256}",
        "a file that this node holds; accepts a byte Range (206, 416). With `Prefer: wait=5`, also one that is still "
        "being fetched: each chunk is sent as soon as it arrives, if that takes at most 5 s",
        None,
        FETCHERS,
    ),
    get("/blobs/{sha256}/chunks", "the digests of a file's chunks", ChunkDigestList, FETCHERS, CHUNKS),
    Route(
        "POST",
        "/blobs/{sha256}/parent",
        NODES,
        "which node the caller should fetch a file from when many nodes are fetching it",
        ChainParentResponse,
        ChainParentRequest,
    ),
    get("/cluster/who", "the node's identity, and the cluster it belongs to or is waiting to join", NodeInfo, READERS),
    Route(
        "POST",
        "/cluster/adopt",
        WATCHERS,
        "accept the id of a new cluster, if this node has accepted none yet",
        NodeInfo,
        AdoptedClusterId,
        queries=FROM,
    ),
    Route(
        "POST",
        "/cluster/join",
        WATCHERS,
        "join the cluster, using a member record signed with the new node's key",
        JoinResponse,
        JoinRequest,
    ),
    Route(
        "POST",
        "/cluster/reach",
        READERS,
        "test which addresses this node can reach the caller at",
        DialBackResponse,
        DialBackRequest,
    ),
    Route(
        "POST",
        "/cluster/proof",
        EVERYBODY,
        "prove this node's identity by signing the caller's nonce with its key",
        KeyProof,
        KeyProofRequest,
    ),
    Route(
        "POST",
        "/cluster/heartbeat",
        NODES,
        "send a node's status to the leader; the response summarizes the cluster",
        HeartbeatResponse,
        NodeReport,
    ),
    get("/cluster/gossip", "a WebSocket for gossip with a member (docs/design/membership.md)", None, NODES, GOSSIP),
    Route(
        "POST",
        "/cluster/event",
        NODES,
        "forward an event that a program published on any node",
        None,
        BroadcastEvent,
        body_bytes_max=EVENT_BYTES_MAX,
    ),
    deny_guests(
        Route(
            "POST",
            "/cluster/notifications",
            NODES,
            "exchange the logs of sent notifications",
            SentNotificationLogs,
            SentNotificationLogs,
            body_bytes_max=LOGS_BYTES_MAX,
        )
    ),
    Route(
        "POST",
        "/cluster/games/{sha256}",
        NODES,
        "fetch and continue the unfinished selfplay games of a calling node that is about to lose its machine",
        None,
    ),
    Route(
        "POST", "/cluster/shards", NODES, "copy a shard that the calling spot machine has just written", None, FileRef
    ),
    get(
        "/cluster/shards",
        "the recent shards of an audited guest, for trainers and auditors",
        ShardListing,
        NODES,
        SHARD_PARAMS,
    ),
    deny_guests(
        Route(
            "POST",
            "/cluster/handover",
            NODES,
            "have an audited guest's shards copied and counted before it leaves; lists those that still wait",
            ShardListing,
        )
    ),
    Route(
        "POST",
        "/cluster/log-tails/{id}",
        NODES,
        "save the last lines of the log of the caller's job",
        None,
        LogTailUpload,
        status=204,
        body_bytes_max=UPLOAD_BYTES_MAX,
    ),
    deny_guests(
        Route("POST", "/cluster/audits", NODES, "check a sample of a guest's games", AuditResult, AuditRequest)
    ),
    Route(
        "POST",
        "/cluster/runs/{job}",
        NODES,
        "copy the saved state of the caller's current or latest training run",
        None,
        RunCopyRef,
    ),
    get(
        "/cluster/runs/{job}",
        "this node's newest copy of a training run, for another node to resume from",
        RunCopyRef,
        NODES,
    ),
    get(
        "/cluster/runs/{job}/group",
        "the torch.distributed endpoint and the window of a training run, for its helpers",
        DdpInvitation,
        NODES,
    ),
    Route(
        "POST",
        "/cluster/runs/{job}/rounds",
        NODES,
        "train from the caller's weights for one round; responds with the change",
        WeightsRef,
        WeightsRef,
    ),
    Route(
        "POST",
        "/cluster/pause",
        frozenset({Principal.VOTER}),
        "pause or resume this node, on the leader's order",
        MemberActionProgress,
        SetPausedRequest,
    ),
    get(
        "/cluster/voters",
        "the voters, their leader, any missing voters, and what a pending voter change is waiting for; "
        "queries the other voters",
        VotersResponse,
        READERS,
    ),
    get("/cluster/standing", "whether this node is a voter, and its view of the other voters", VoterReport, NODES),
    get(
        "/cluster/digests",
        "digests of this node's replicated state at selected versions, which nodes compare to detect differences",
        StateDigests,
        NODES,
    ),
    deny_guests(
        get(
            "/cluster/rental",
            "the ledger of rented machines, for the cluster's own nodes",
            Ledger,
            NODES,
        )
    ),
    deny_guests(
        Route(
            "POST",
            "/cluster/rental-check",
            NODES,
            "have this rented machine compare its GPUs with the CPU, or shut itself down",
            MachineCheckResponse,
            MachineCheckRequest,
        )
    ),
    get("/cluster/rental-deadline", "how long the calling rented machine may still run", MachineDeadline, NODES),
    deny_guests(get("/cluster/spending", "the total cost of rented machines over time", SpendingHistory, NODES)),
    deny_guests(get("/cluster/traffic", "this machine's network counters, for the renter", TrafficCounters, NODES)),
    get("/cluster/watch", "changes to the replicated state, for non-voting nodes; msgpack", None, NODES, WATCH),
    Route(
        "GET",
        "/cluster/relay",
        NODES,
        "keep this connection open (`Upgrade: tcp`) so that calls can be relayed to the node that opened it",
        None,
        status=101,
    ),
    Route(
        "GET",
        "/cluster/relay/{node}",
        NODES,
        "relay this connection to a node that cannot be reached directly (`Upgrade: tcp`)",
        None,
        status=101,
        queries=LANE,
    ),
    Route(
        "POST",
        "/cluster/propose",
        NODES,
        "append a command from a non-voting node to the log",
        ProposeResponse,
        CommandEnvelope,
        queries=PROPOSE_PARAMS,
        body_bytes_max=COMMAND_BYTES_MAX,
    ),
)
