"""Where the cluster is and how to authenticate: arguments, variables or a profile."""

import ipaddress
import os
import re
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from yarl import URL

from ._errors import ConfigError

_DEFAULT_ENDPOINT = "127.0.0.1:8101"
_FILES = ("token-file", "ca", "cert", "key")
_VARIABLES = {
    "endpoint": "CALLSIGN_ENDPOINTS",
    "token-file": "CALLSIGN_TOKEN_FILE",
    "ca": "CALLSIGN_CA",
    "cert": "CALLSIGN_CERT",
    "key": "CALLSIGN_KEY",
    "insecure-token": "CALLSIGN_INSECURE_TOKEN",
}
_CERTIFICATE = re.compile(
    r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\n \t]+-----END CERTIFICATE-----"
)
_YES = ("yes", "true", "on", "1")
_NO = ("no", "false", "off", "0")


@dataclass(frozen=True, kw_only=True)
class Settings:
    """How to reach one cluster.

    An endpoint is "http://host:port", "https://host:port" or "host:port". `token_file` is read
    again when a replica refuses the token. A token is sent over plain HTTP only to `localhost`
    and loopback addresses, unless `insecure_token` is set.
    """

    endpoints: Sequence[str]
    token: str | None = field(default=None, repr=False)
    token_file: str | os.PathLike[str] | None = None
    ca: str | os.PathLike[str] | None = None
    cert: str | os.PathLike[str] | None = None
    key: str | os.PathLike[str] | None = None
    insecure_token: bool = False

    @classmethod
    def load(
        cls, endpoints: str | Sequence[str] | None = None, *, profile: str | None = None
    ) -> "Settings":
        """Reads the CALLSIGN_* variables or a profile, by the rules of the `callsign` command."""
        values = {key: os.environ[name] for key, name in _VARIABLES.items() if os.environ.get(name)}
        if profile is None and (profile := os.environ.get("CALLSIGN_PROFILE") or None):
            if endpoints is None and "endpoint" in values:
                raise ConfigError("CALLSIGN_PROFILE and CALLSIGN_ENDPOINTS are both set")
        if profile is not None or (endpoints is None and not values):
            values = _read_profile(profile)
        if endpoints is None:
            if profile is not None and "endpoint" not in values:
                raise ConfigError(f"the profile [{profile}] does not exist or has no endpoint")
            endpoints = values.get("endpoint", _DEFAULT_ENDPOINT)
        insecure = values.get("insecure-token", "no").lower()
        if insecure not in _YES + _NO:
            raise ConfigError(f"insecure-token is yes or no, not {insecure!r}")
        return cls(
            endpoints=_split(endpoints),
            token_file=values.get("token-file"),
            ca=values.get("ca"),
            cert=values.get("cert"),
            key=values.get("key"),
            insecure_token=insecure in _YES,
        )


def _split(endpoints: str | Sequence[str]) -> list[str]:
    return endpoints.replace(",", " ").split() if isinstance(endpoints, str) else list(endpoints)


def _unquote(value: str) -> str:
    """Removes the quotes around a value, and a comment behind it."""
    if quoted := re.match(r'"((?:\\.|[^"\\])*)"', value):
        return re.sub(r'\\(["\\])', r"\1", quoted[1])
    if quoted := re.match(r"'([^']*)'", value):
        return quoted[1]
    return re.split(r"\s[#;]", value)[0].strip()


def _read_profile(name: str | None) -> dict[str, str]:
    """Reads a section of the configuration file. Only a named one must exist."""
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    path = Path(home, "callsign", "config")
    try:
        lines = path.read_text("utf-8-sig").splitlines()
    except (OSError, UnicodeError) as error:
        if name is None and isinstance(error, OSError):
            return {}
        raise ConfigError(f"{path}: {error}") from error
    values: dict[str, str] = {}
    section = "default"
    for number, line in enumerate(map(str.strip, lines), 1):
        if line.startswith("["):
            section = line[1:].partition("]")[0].strip()
        elif line and line[0] not in "#;" and section == (name or "default"):
            key, equals, value = (part.strip() for part in line.partition("="))
            if not equals:
                raise ConfigError(f"{path}:{number}: a setting is NAME = VALUE")
            value = _unquote(value)
            if key in _FILES and value:
                value = str(path.parent / os.path.expanduser(value))
            elif key == "endpoint" and key in values:
                value = f"{values[key]},{value}"
            values[key] = value
    return values


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def make_urls(settings: Settings) -> list[str]:
    """Checks the endpoints, and returns them as "scheme://host:port"."""
    scheme = "https" if settings.ca or settings.cert else "http"
    guarded = (settings.token or settings.token_file) and not settings.insecure_token
    urls = []
    for number, endpoint in enumerate(_split(settings.endpoints), 1):
        try:
            url = URL(endpoint if "://" in endpoint else f"{scheme}://{endpoint}")
        except ValueError:
            url = URL()
        extras = url.user or url.password or url.query or url.fragment or url.path.strip("/")
        if url.scheme not in ("http", "https") or not url.host or extras:
            # The text is not shown, because it may contain a password.
            raise ConfigError(f"endpoint {number} is not of the form http://host:port")
        if guarded and url.scheme == "http" and not _is_loopback(url.host):
            raise ConfigError(
                f"{url} would get the token without encryption: "
                "use https, or set CALLSIGN_INSECURE_TOKEN=yes",
                "insecure_token",
            )
        urls.append(str(url.origin()))
    if not urls:
        raise ConfigError("there is no endpoint")
    return list(dict.fromkeys(urls))


def read_ca(path: str | os.PathLike[str]) -> str:
    """Returns the certificates of a PEM file, as `cadata` for the module ssl.

    Raises ConfigError if the file cannot be read or has no certificate.
    """
    try:
        text = Path(path).read_text("latin-1")
    except OSError as error:
        raise ConfigError(f"cannot read the CA: {error}") from error
    certificates = _CERTIFICATE.findall(text)
    if not certificates:
        raise ConfigError(f"{path} contains no certificate")
    return "".join(f"{certificate}\n" for certificate in certificates)


def make_tls(settings: Settings) -> ssl.SSLContext | None:
    """Returns None if the defaults of the system apply."""
    if not settings.ca and not settings.cert:
        return None
    try:
        context = ssl.create_default_context(cafile=settings.ca and os.fspath(settings.ca))
        if settings.cert:
            context.load_cert_chain(settings.cert, settings.key)
    except OSError as error:
        raise ConfigError(f"cannot use the CA, certificate or key: {error}") from error
    return context


def read_token(settings: Settings) -> str | None:
    """A token file has the token, or a header for curl, in its first line that is no comment."""
    token = settings.token
    if not token and settings.token_file:
        try:
            lines = map(str.strip, Path(settings.token_file).read_text("utf-8-sig").splitlines())
        except (OSError, UnicodeError) as error:
            raise ConfigError(f"cannot read the token: {error}") from error
        line = next((line for line in lines if line and line[0] != "#"), "")
        token = _unquote(re.sub(r"(?i)^(authorization:\s*)?(bearer\s+)?", "", line))
    if token is not None and not re.fullmatch(r"[!-~]+", token):
        raise ConfigError("a token is one word of printable ASCII")
    return token
