"""Where the cluster is and how to authenticate: arguments, variables or a profile.

The rules are those of the `callsign` command. tests/conformance/settings_vectors.py has the cases
on which they agree.
"""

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
_VARIABLES = {
    "endpoint": "CALLSIGN_ENDPOINTS",
    "token-file": "CALLSIGN_TOKEN_FILE",
    "ca": "CALLSIGN_CA",
    "cert": "CALLSIGN_CERT",
    "key": "CALLSIGN_KEY",
    "insecure-token": "CALLSIGN_INSECURE_TOKEN",
}
_UNUSED = ("timeout", "color")  # valid in a profile, whatever their values are
_CERTIFICATE = re.compile(r"-----BEGIN (?:X509 |(TRUSTED )|)CERTIFICATE-----([^-]*)-----END ")
_ENDPOINT = re.compile(
    r"(?i:https?://)?(?:\[(?P<ipv6>[^]]+)\]|(?:[-.\w~]|[^\x00-\x7f])+)(?::[0-9]*)?/*", re.ASCII
)
_QUOTED = re.compile(r"""(?:"((?:\\.|[^"\\])*)"|'([^']*)')\s*(.*)""")
# Such a semicolon would begin a comment, and the endpoints behind it would be lost.
_SEMICOLON_BEFORE_ADDRESS = re.compile(r"[^#]*;[^#]*:[/0-9]")
_UTF16 = re.compile(rb"\xff\xfe|\xfe\xff|\x00[^\x00]|[^\x00]\x00")
_YES = ("yes", "true", "on", "1")
_NO = ("no", "false", "off", "0")


@dataclass(frozen=True, kw_only=True)
class Settings:
    """How to reach one cluster.

    An endpoint is "http://host:port", "https://host:port" or "host:port". `token_file` is read
    again when a replica refuses the token. A token is sent over plain HTTP only to `localhost`
    and loopback addresses, unless `insecure_token` is set.

    A client learns the other members of its cluster, unless `fixed_endpoints` is set, or the
    variable CALLSIGN_FIXED_ENDPOINTS is 1.
    """

    endpoints: Sequence[str]
    token: str | None = field(default=None, repr=False)
    token_file: str | os.PathLike[str] | None = None
    ca: str | os.PathLike[str] | None = None
    cert: str | os.PathLike[str] | None = None
    key: str | os.PathLike[str] | None = None
    insecure_token: bool = False
    fixed_endpoints: bool = False

    @classmethod
    def load(
        cls, endpoints: str | Sequence[str] | None = None, *, profile: str | None = None
    ) -> Settings:
        """Reads the CALLSIGN_* variables or a profile, by the rules of the `callsign` command."""
        values = {key: os.environ[name] for key, name in _VARIABLES.items() if os.environ.get(name)}
        if profile is None and endpoints is None and _follows_lock():
            values = _read_lock()
        elif profile is None:
            profile = os.environ.get("CALLSIGN_PROFILE") or None
            if profile and endpoints is None and "endpoint" in values:
                raise ConfigError("CALLSIGN_PROFILE and CALLSIGN_ENDPOINTS are both set")
        if profile is not None or (endpoints is None and not values):
            values = _read_profile(profile)
        if endpoints is None:
            if profile is not None and "endpoint" not in values:
                raise ConfigError(f"the profile [{profile}] does not exist or has no endpoint")
            endpoints = values.get("endpoint", _DEFAULT_ENDPOINT)
        return cls(
            endpoints=_split(endpoints),
            token_file=values.get("token-file") or None,
            ca=values.get("ca") or None,
            cert=values.get("cert") or None,
            key=values.get("key") or None,
            insecure_token=_parse_switch(values.get("insecure-token", "no")),
        )


def _of_run(kind: str, variable: str) -> str:
    """`callsign run` sets CALLSIGN_LOCK_X to its setting, and CALLSIGN_OUTER_X to CALLSIGN_X."""
    return os.environ.get(variable.replace("_", f"_{kind}_", 1), "")


def _is_changed(variable: str) -> bool:
    return os.environ.get(variable, "") != _of_run("OUTER", variable)


def _config_path() -> Path:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return Path(home, "callsign", "config")


def _has_other_config() -> bool:
    """Whether a job has another file than `callsign run`."""
    outer = os.environ.get("CALLSIGN_OUTER_CONFIG")
    # Without these variables, Python finds a home directory that the job has not chosen.
    has_home = os.environ.get("XDG_CONFIG_HOME") or os.environ.get("HOME")
    own = _config_path()
    if not outer or not has_home or own == Path(outer):
        return False
    try:
        return not own.samefile(outer)
    except OSError:
        return os.path.lexists(own)


def _has_own_profile() -> bool:
    """Whether a job would take a cluster or credentials from such a file outside of `run`."""
    name = os.environ.get("CALLSIGN_PROFILE") or None
    has_variables = any(os.environ.get(variable) for variable in _VARIABLES.values())
    if os.environ.get("CALLSIGN_ENDPOINTS") or (name is None and has_variables):
        return False
    if not _has_other_config():
        return False
    own = _read_profile(name)
    return any(own.get(key) for key in ("endpoint", "token-file", "ca", "cert"))


def _follows_lock() -> bool:
    """Whether this is a job of `callsign run` that has not chosen a cluster of its own."""
    has_chosen = _is_changed("CALLSIGN_ENDPOINTS") or _is_changed("CALLSIGN_PROFILE")
    return bool(_of_run("LOCK", "CALLSIGN_ENDPOINTS")) and not has_chosen and not _has_own_profile()


def _read_lock() -> dict[str, str]:
    values = {}
    for key, variable in _VARIABLES.items():
        value = os.environ.get(variable) if _is_changed(variable) else _of_run("LOCK", variable)
        if value:
            values[key] = value
    return values


def _split(endpoints: str | Sequence[str]) -> list[str]:
    if isinstance(endpoints, str):
        return endpoints.replace(",", " ").split()
    return list(endpoints)


def _parse_switch(value: str) -> bool:
    if value.lower() not in _YES + _NO:
        raise ConfigError(f"insecure-token must be yes or no, not {value!r}")
    return value.lower() in _YES


def _unquote(value: str) -> str:
    """Removes the quotes around a value, and a comment behind it."""
    if not value.startswith(('"', "'")):
        return re.split(r"(?:^|\s)[#;]", value)[0].strip()
    quoted = _QUOTED.match(value)
    if quoted is None:
        raise ConfigError("the closing quote is missing")
    in_double, in_single, rest = quoted.groups("")
    if rest and rest[0] not in "#;":
        raise ConfigError("there is text after the closing quote")
    return re.sub(r'\\(["\\])', r"\1", in_double) + in_single


def _read_text(path: str | os.PathLike[str], what: str) -> str:
    """Bytes that are not UTF-8 are kept: they may be in a comment, or in the name of a file."""
    try:
        content = Path(path).read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read the {what}: {error}") from error
    if _UTF16.match(content):
        raise ConfigError(f"{path} is saved as UTF-16: save it as UTF-8")
    return content.decode("utf-8-sig", "surrogateescape")


def _read_lines(path: str | os.PathLike[str], what: str) -> list[str]:
    """Returns the lines of a text file, without blanks at their ends."""
    text = _read_text(path, what)
    if "\0" in text:
        raise ConfigError(f"{path} contains a NUL byte: it is not a text file")
    return [line.strip() for line in re.split(r"\r*\n|\r", text)]


def _parse_section(line: str) -> str:
    name, bracket, _ = line[1:].partition("]")
    if not bracket:
        raise ConfigError("a section name must end with ]")
    return name.strip()


def _apply_line(values: dict[str, str], line: str, directory: Path) -> None:
    key, equals, value = (part.strip() for part in line.partition("="))
    if not equals:
        raise ConfigError("a setting must be NAME = VALUE")
    if key in _UNUSED:
        return
    if key not in _VARIABLES:
        # The name is not shown, because the line may be a token.
        known = ", ".join([*_VARIABLES, *_UNUSED])
        raise ConfigError(f"there is no such setting: the settings are {known}")
    if key == "endpoint" and _SEMICOLON_BEFORE_ADDRESS.match(value):
        raise ConfigError("endpoints must be separated by commas")
    value = _unquote(value)
    if key == "endpoint":
        if not _split(value):
            raise ConfigError("the list of endpoints is empty")
        value = f"{values.get(key, '')},{value}"
    elif key == "insecure-token":
        _parse_switch(value)
    elif value:
        value = str(directory / os.path.expanduser(value))
    values[key] = value


def _read_profile(name: str | None) -> dict[str, str]:
    """Reads a section of the configuration file. Only a named one must exist."""
    path = _config_path()
    if name is None and not os.path.lexists(path):
        return {}
    values: dict[str, str] = {}
    wanted = name or "default"
    sections = ["default"]
    for number, line in enumerate(_read_lines(path, "profiles"), 1):
        try:
            if line.startswith("["):
                sections.append(_parse_section(line))
            elif line and line[0] not in "#;" and sections[-1] == wanted:
                _apply_line(values, line, path.parent)
        except ConfigError as error:
            raise ConfigError(f"{path}:{number}: {error.message}") from None
    has_other_case = any(one != wanted and one.lower() == wanted.lower() for one in sections)
    if has_other_case and "endpoint" not in values:
        raise ConfigError(f"{path}: the section must be spelt [{wanted}]")
    return values


def is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    if isinstance(address, ipaddress.IPv6Address):
        address = address.ipv4_mapped or address
    return address.is_loopback or address.is_unspecified


def _parse_endpoint(endpoint: str, default_scheme: str) -> URL:
    """Raises ValueError."""
    parts = _ENDPOINT.fullmatch(endpoint)
    is_port_alone = endpoint.isdigit()
    if parts is None or is_port_alone:
        raise ValueError
    if parts["ipv6"]:
        ipaddress.IPv6Address(parts["ipv6"])
    if "://" not in endpoint:
        endpoint = f"{default_scheme}://{endpoint}"
    return URL(endpoint).origin()


def make_urls(settings: Settings) -> list[str]:
    """Checks the endpoints, and returns them as "scheme://host:port"."""
    scheme = "https" if settings.ca or settings.cert or settings.key else "http"
    guarded = (settings.token or settings.token_file) and not settings.insecure_token
    urls = []
    for number, endpoint in enumerate(_split(settings.endpoints), 1):
        try:
            url = _parse_endpoint(endpoint.strip(), scheme)
        except ValueError:
            # The text is not shown, because it may contain a password.
            raise ConfigError(f"endpoint {number} is not of the form http://host:port") from None
        if guarded and url.scheme == "http" and not is_loopback(url.host or ""):
            raise ConfigError(
                f"{url} would get the token without encryption: "
                "use https, or set CALLSIGN_INSECURE_TOKEN=yes",
                "insecure_token",
            )
        urls.append(str(url))
    if not urls:
        raise ConfigError("there is no endpoint")
    return list(dict.fromkeys(urls))


def has_fixed_endpoints(settings: Settings) -> bool:
    """The variable also applies to settings from code, so that an operator can stop learning."""
    value = os.environ.get("CALLSIGN_FIXED_ENDPOINTS", "")
    if value not in ("", "0", "1"):
        raise ConfigError(f"CALLSIGN_FIXED_ENDPOINTS must be 0 or 1, not {value!r}")
    return settings.fixed_endpoints or value == "1"


def read_ca(path: str | os.PathLike[str]) -> str:
    """Returns the certificates of a PEM file, as `cadata` for the module ssl.

    Raises ConfigError if the file cannot be read or has no certificate.
    """
    blocks = []
    for trusted, body in _CERTIFICATE.findall(_read_text(path, "CA")):
        if not body.isascii():
            raise ConfigError(f"{path} contains a damaged certificate")
        lines = "\n".join(re.findall(".{1,64}", "".join(body.split())))
        label = f"{trusted}CERTIFICATE"
        blocks.append(f"-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n")
    if not blocks:
        raise ConfigError(f"{path} contains no certificate")
    return "".join(blocks)


def _trust(path: str | os.PathLike[str]) -> ssl.SSLContext:
    certificates = read_ca(path)
    try:
        if "BEGIN TRUSTED" in certificates:  # OpenSSL reads its own format only from a file
            return ssl.create_default_context(cafile=path)
        return ssl.create_default_context(cadata=certificates)
    except OSError as error:
        raise ConfigError(f"{path} contains a damaged certificate: {error}") from error


def make_tls(settings: Settings) -> ssl.SSLContext | None:
    """Returns None if nothing needs TLS."""
    has_https = any(url.startswith("https:") for url in make_urls(settings))
    if not (has_https or settings.ca or settings.cert):
        return None
    if settings.ca:
        context = _trust(settings.ca)
    else:
        context = ssl.create_default_context()
    if settings.cert:
        try:
            context.load_cert_chain(settings.cert, settings.key)
        except OSError as error:
            raise ConfigError(f"cannot use {settings.cert} or its key: {error}") from error
    return context


def read_token(settings: Settings) -> str | None:
    """A token file has the token, or a header for curl, in its first line that is no comment."""
    token = settings.token
    if not token and settings.token_file:
        lines = _read_lines(settings.token_file, "token")
        line = next((line for line in lines if line and line[0] != "#"), "")
        token = _unquote(re.sub(r"(?i)^(authorization:\s*)?(bearer\s+)?", "", line))
    if token is not None and not re.fullmatch(r"[!-~]+", token):
        raise ConfigError("a token is one word of printable ASCII")
    return token
