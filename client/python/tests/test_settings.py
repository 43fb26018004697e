"""Variables and profiles. No test here sends a request."""

import pytest

from callsign import Client, ConfigError, Settings


@pytest.fixture
def folder(tmp_path):
    folder = tmp_path / "callsign"
    folder.mkdir()
    (folder / "config").write_text(
        "endpoint = a:1\n[prod]\n# comment\nendpoint = b:1, c:1 # two\nca = 'my ca.crt'\n"
    )
    return folder


def test_variables_replace_the_default_profile(folder, monkeypatch):
    assert Settings.load().endpoints == ["a:1"]
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", "x:1,y:2")
    monkeypatch.setenv("CALLSIGN_INSECURE_TOKEN", "yes")
    assert Settings.load() == Settings(endpoints=["x:1", "y:2"], insecure_token=True)
    assert Settings.load("z:3").endpoints == ["z:3"]


def test_profile(folder, monkeypatch):
    monkeypatch.setenv("CALLSIGN_PROFILE", "prod")
    assert Settings.load() == Settings(endpoints=["b:1", "c:1"], ca=str(folder / "my ca.crt"))
    with pytest.raises(ConfigError, match="missing"):
        Settings.load(profile="missing")
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", "x:1")
    with pytest.raises(ConfigError, match="both set"):
        Settings.load()


@pytest.mark.parametrize("endpoint", ["", "ftp://a", "a:x", "http://a/b", "http://u:secret@a"])
def test_invalid_endpoint(endpoint):
    with pytest.raises(ConfigError) as raised:
        Client(endpoint)
    assert "secret" not in str(raised.value)


def test_token_needs_tls_or_loopback():
    with pytest.raises(ConfigError, match="insecure_token"):
        Client(Settings(endpoints=["replica.invalid:1"], token="secret"))
    Client(Settings(endpoints=["replica.invalid:1"], token="secret", insecure_token=True))
    settings = Settings(endpoints=["https://replica.invalid", "localhost:1", "[::1]:1"], token="s3")
    Client(settings)
    assert "s3" not in repr(settings)


@pytest.mark.parametrize("text", ["", "secret admin\n", None])
def test_invalid_token_file(tmp_path, text):
    if text is not None:
        (tmp_path / "token").write_text(text)
    with pytest.raises(ConfigError, match="token"):
        Client(Settings(endpoints=["localhost:1"], token_file=tmp_path / "token"))


def test_a_job_follows_its_lock(monkeypatch):
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", "outer:1")
    monkeypatch.setenv("CALLSIGN_OUTER_ENDPOINTS", "outer:1")
    monkeypatch.setenv("CALLSIGN_LOCK_ENDPOINTS", "lock:1")
    monkeypatch.setenv("CALLSIGN_LOCK_TOKEN_FILE", "lock.token")
    monkeypatch.setenv("CALLSIGN_TOKEN_FILE", "own.token")
    assert Settings.load() == Settings(endpoints=["lock:1"], token_file="own.token")
    monkeypatch.delenv("CALLSIGN_TOKEN_FILE")
    assert Settings.load() == Settings(endpoints=["lock:1"], token_file="lock.token")
    assert Settings.load("own:1") == Settings(endpoints=["own:1"])
    monkeypatch.setenv("CALLSIGN_ENDPOINTS", "own:1")
    assert Settings.load() == Settings(endpoints=["own:1"])
