"""Commands that need no node."""

from pathlib import Path

from tests.contract.releases import ROOT

GAME = "--game hex8_2p"


def run(user):
    user.follow(games, nets, learning, evaluation, bad_commands)


def games(user):
    user.run(f"ringrift play {GAME} --agents random,heuristic --seed 3 --record game.json")
    user.run(f"ringrift play {GAME} --agents human,random", stdin="quit\n")
    user.run("ringrift show game.json")
    user.names["traces"] = str(ROOT / "tests/conformance/parity/hex8-2p-scn.jsonl.gz")
    user.run("ringrift verify-traces $traces")
    user.run(f"ringrift bench engine {GAME} --games 2 --runs 1 --json", values="game")
    user.run("ringrift old-names scripts/master_loop.py --json")
    user.run("ringrift --version")
    user.run("ringrift-p2p --version")
    user.run("ringrift learn", stdin="quit\n")


def nets(user):
    user.run("ringrift net new net.pth --board-type hex8 --num-players 2 --seed 2")
    user.run("ringrift net show net.pth --json", values="config_key arch weights version")
    user.run("ringrift net export net.safetensors --from net.pth")
    user.run("ringrift net export net.txt --from net.pth")


def learning(user):
    user.run(f"ringrift selfplay {GAME} --games 24 --sims 2 --seed 7 --out shards --processes 1 --deterministic --json",
             values="game model sims seed games written_games")  # fmt: skip
    user.names["shard"] = str(next(Path("shards").glob("*.npz")))
    user.run("ringrift shards check shards --json", values="wrong")
    user.run("ringrift shards show $shard --json")
    user.run("ringrift shards stats shards --json")
    # Only one game in 20 is kept for validation, so the first 24 may have none.
    user.prepare(f"ringrift selfplay {GAME} --games 80 --sims 2 --seed 8 --out shards --processes 1 --deterministic")
    user.run(f"ringrift train shards {GAME} --size nano --out run --steps 2 --batch 16 --seed 3 --precision fp32 "
             "--threads 1 --json", values="game seed step steps candidate")  # fmt: skip
    user.run(f"ringrift train shards {GAME} --out other", note="no size")
    Path(user.names["shard"]).write_text("damaged")
    user.run("ringrift shards check shards", note="damaged")


def evaluation(user):
    user.run(f"ringrift match heuristic,random {GAME} --games 4 --seed 1 --json", values="game games")
    user.run(f"ringrift gauntlet random {GAME} --games 10 --max-games 10 --out results --json", values="form verdict")
    user.run("ringrift results check results --json", values="wrong")
    user.run(f"ringrift tournament {GAME} --agents net.pth:0 --games 2 --out matches --json", values="game games",
             volatile="consistency")  # fmt: skip
    user.run("ringrift curve matches --json", values="game axis")


def bad_commands(user):
    for command in (
        "ringrift none",
        "ringrift show",
        "ringrift show none.json",
        "ringrift net show game.json",
        "ringrift match random,random --game hex9_2p",
        "ringrift shards check none",
        "ringrift old-names no/such.py",
        "ringrift verify-vectors none",
        "ringrift gate --mode none",
        "ringrift-p2p --data-dir none --set training.stepz=1",
        "ringrift-p2p --data-dir none --set training.steps=-1",
        "ringrift-p2p up --data-dir none --nodes 0",
    ):
        user.run(command)
    user.run("ringrift loop --status --data-dir none", environment={"RINGRIFT_P2P_PORT": "abc"}, note="bad variable")
