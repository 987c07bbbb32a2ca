"""Who am I, and what may I do: asked by a page before it shows its buttons."""

from p2p.auth.token_credentials import Credentials, SecretToken
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client

ADMIN, CLUSTER = "admin-token-of-a-test", "cluster-token-of-a-test"
TOKENS = Credentials(SecretToken(ADMIN, "a test"), SecretToken(CLUSTER, "a test"))
OUTSIDE = {"Via": "1.1 x"}  # as from another machine
ALL = ["look", "play", "change"]


async def told(client: Client, **headers: str) -> tuple[str, list[str]]:
    answer = await client.get("/session", headers={key.replace("_", "-"): value for key, value in headers.items()})
    assert answer.status == 200
    found = await answer.json()
    return found["principal"], found["may"]


def test_without_a_credential_one_is_nobody_elsewhere_and_may_look_here():
    async def use(client: Client) -> None:
        assert await told(client, **OUTSIDE) == ("nobody", [])
        assert await told(client) == ("observer", ["look", "play"])

    run_with_client(build_server_parts(FakeFacade(), credentials=TOKENS), use)


def test_on_a_machine_without_an_admin_token_every_user_may_change_things():
    async def use(client: Client) -> None:
        assert await told(client) == ("admin", ALL)
        assert await told(client, Origin="http://evil.example") == ("nobody", []), "a page of another site may not"
        assert await told(client, **OUTSIDE) == ("nobody", [])

    run_with_client(build_server_parts(FakeFacade()), use)


def test_a_token_is_told_by_its_rank_and_a_wrong_one_is_refused():
    async def use(client: Client) -> None:
        assert await told(client, **OUTSIDE, Authorization=f"Bearer {ADMIN}") == ("admin", ALL)
        assert await told(client, **OUTSIDE, Authorization=f"Bearer {CLUSTER}") == ("observer", ["look", "play"])
        assert (await client.get("/session", headers={"Authorization": "Bearer wrong"})).status == 401

    run_with_client(build_server_parts(FakeFacade(), credentials=TOKENS), use)


def test_a_session_counts_among_other_cookies_until_it_ends():
    async def use(client: Client) -> None:
        begun = await client.post("/session", json={"token": ADMIN})
        cookie = begun.headers["Set-Cookie"].partition(";")[0]
        assert await told(client, **OUTSIDE, Cookie=cookie) == ("admin", ALL)
        client.session.cookie_jar.clear()  # or the client rewrites the header
        among_others = f'note="unclosed; {cookie}; height=6"'
        assert (await client.get("/admin/daemons", headers={**OUTSIDE, "Cookie": among_others})).status == 200
        assert await told(client, **OUTSIDE, Cookie=among_others) == ("admin", ALL)
        assert (await client.delete("/session", headers={"Cookie": among_others})).status == 200
        assert await told(client, **OUTSIDE, Cookie=cookie) == ("nobody", [])

    run_with_client(build_server_parts(FakeFacade(), credentials=TOKENS), use)
