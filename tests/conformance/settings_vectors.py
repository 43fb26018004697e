"""Profiles, variables and files, and what the command, Go, Python and Erlang make of them.

The home directory has .config/callsign with the files of `FILES`, and is the current directory.
In all strings, <home> and <dir> stand for these two directories. <ca> is the CA of the test's
servers and <other> another one; <cert> and <key> belong to a client; <port>, <port6> and <tls> are
the ports of the servers.
"""

from dataclasses import dataclass, field

FILES = {"token": "secret\n", "ca.crt": "<ca>", "client.crt": "<cert>", "client.key": "<key>",
         "client.pem": "<cert><key>"}
LIBRARIES = ("go", "python")


@dataclass
class Settings:
    """What a client has read. Files are relative to <dir>."""

    endpoints: str = "a:1"
    token_file: str = ""
    ca: str = ""
    cert: str = ""
    key: str = ""
    insecure_token: bool = False
    timeout_ms: int = 5000


@dataclass
class Request:
    """What a server of the test receives."""

    server: str
    token: str | None = None
    has_certificate: bool = False


@dataclass
class Refusal:
    """An error before anything is sent. The message matches `says`."""

    says: str


@dataclass
class Distrust:
    """The client connects, and sends no request."""


@dataclass
class Saved:
    """The content of a file in another form than UTF-8 with LF."""

    text: str
    encoding: str = "utf-8"
    line_end: str = "\n"


DIRECTORY, BROKEN_LINK = object(), object()  # instead of the content of a file


@dataclass
class Vector:
    """`but` has the results of clients that differ. There are two reasons for that: a client does
    not use the setting, or its release 0.3.0 understood a form that the command refuses."""

    config: object
    result: object
    env: dict = field(default_factory=dict)  # without the prefix CALLSIGN_, except for XDG_
    files: dict = field(default_factory=dict)
    but: dict = field(default_factory=dict)


A, BOTH, DEFAULT = Settings(), Settings("a:1,b:2"), Settings("127.0.0.1:8101")
ONE = "endpoint = a:1\n"
PLAIN = "# clusters\n[default]\nendpoint = a:1, b:2\n\n[test]\nendpoint = c:3\n"
NO_ENDPOINT = Refusal("endpoint")


def line(number, says=""):
    return Refusal(f"callsign/config:{number}: .*{says}")


SAVED = {
    "plain": Vector(PLAIN, BOTH),
    "no file": Vector(None, DEFAULT),
    "empty": Vector("", DEFAULT),
    "BOM": Vector(Saved(PLAIN, "utf-8-sig"), BOTH),
    "BOM before a section": Vector("\ufeff[test]\nendpoint = c:3\n[default]\n" + ONE, A),
    "CRLF": Vector(Saved(PLAIN, line_end="\r\n"), BOTH),
    "CRCRLF": Vector(Saved(PLAIN, line_end="\r\r\n"), BOTH),
    "CR": Vector(Saved(PLAIN, line_end="\r"), BOTH),
    "line numbers with CRLF": Vector(Saved("\n\nendpoint\n", line_end="\r\n"), line(3)),
    **{encoding: Vector(Saved(PLAIN, encoding), Refusal("config is saved as UTF-16"))
       for encoding in ("utf-16", "utf-16-le", "utf-16-be")},
    "Latin-1 in a comment": Vector(Saved("# Zürich\x85!\n" + ONE, "latin-1"), A),
    "line separator in a comment": Vector("# a\u2028b\x0cc\n" + ONE, A),
    "NUL": Vector("# ab\0\n" + ONE, Refusal("config contains a NUL")),
    "no last line end": Vector("endpoint=a:1", A),
    "blanks": Vector("  [ default ]\t\n \n\tendpoint\t=\ta:1 ,b:2,  \n", BOTH),
    "no-break space": Vector("endpoint\xa0=\xa0a:1\n", line(1), but=dict.fromkeys(LIBRARIES, A)),
    "a directory": Vector(DIRECTORY, Refusal("callsign/config")),
    "a broken link": Vector(BROKEN_LINK, Refusal("callsign/config")),
}

SYNTAX = {
    "comments": Vector("; one\n # two\n[default] # three\nendpoint = a:1 # b:2\n", A),
    "comment with a semicolon": Vector("endpoint = a:1 ; Paris: the first\n", A),
    "semicolon in a comment": Vector("endpoint = a:1 # b:2; c:3\n", A),
    "semicolon between endpoints": Vector("endpoint = a:1 ; b:2\n", line(1, "commas")),
    "semicolon between URLs": Vector("endpoint = http://a;http://b\n", line(1, "commas")),
    "blanks between endpoints": Vector("endpoint = a:1 b:2\n", BOTH),
    "a line for each endpoint": Vector(ONE + "endpoint = b:2\n", BOTH),
    "continued line": Vector("endpoint = a:1,\n  b:2\n", line(2, "NAME = VALUE")),
    "double quotes": Vector('endpoint = "a:1, b:2" # both\n', BOTH),
    "single quotes": Vector("endpoint = 'a:1, b:2'\n", BOTH),
    "quotes for each": Vector('endpoint = "a:1", "b:2"\n', line(1, "after the closing quote")),
    "open quote": Vector('endpoint = "a:1\n', line(1, "closing quote is missing")),
    "array": Vector('endpoint = ["a:1", "b:2"]\n', NO_ENDPOINT),
    "colon": Vector("endpoint: a:1\n", line(1, "NAME = VALUE")),
    "no endpoint": Vector("endpoint =\n", line(1, "endpoint")),
    "only a comment": Vector("endpoint = # later\n", line(1, "endpoint")),
    "open section": Vector("[default\n" + ONE, line(1, "must end with ]")),
    "another open section": Vector(ONE + "[test\nendpoint = c:3\n", line(2, "must end with ]")),
    "section twice": Vector("[default]\n" + ONE + "[b]\n[default]\nendpoint = b:2\n", BOTH),
    "mistakes in another section": Vector(ONE + "[test]\nendpoints = 'c\nwhat\n", A),
    "only another section": Vector("[test]\n" + ONE, DEFAULT),
    "[DEFAULT]": Vector("[DEFAULT]\n" + ONE, Refusal(r"must be spelt \[default\]")),
    "[DEFAULT] and [default]": Vector("[DEFAULT]\nendpoint = c:3\n[default]\n" + ONE, A),
    **{f"misspelt {name}": Vector(f"[default]\n{name} = a:1\n", line(2, "no (such )?setting"))
       for name in ("endpoints", "Endpoint", "--endpoint", "CALLSIGN_ENDPOINTS", "token_file",
                    "token", "cacert", "profile", "json", "")},
}

VALUES = {
    **{f"insecure-token {word}": Vector(f"{ONE}insecure-token = {word}\n",
                                        Settings(insecure_token=value))
       for word, value in {"Yes": True, "true": True, "ON": True, "1": True, "no": False,
                           "False": False, "off": False, "0": False}.items()},
    "insecure-token maybe": Vector(ONE + "insecure-token = maybe\n", line(2, "yes")),
    "the last switch counts": Vector(ONE + "insecure-token = yes\ninsecure-token = no\n", A),
    **{f"timeout {text}": Vector(f"{ONE}timeout = {text}\n", Settings(timeout_ms=ms))
       for text, ms in {"10": 10000, "0.25": 250, "1.001": 1001, "10s": 10000, "9500ms": 9500,
                        "2m": 120000, "1.5min": 90000, "1h": 3600000, "1m30s": 90000,
                        "1m30": 90000, "2 S": 2000, "0.01d": 864000}.items()},
    **{f"timeout {text}": Vector(f"{ONE}timeout = {text}\n", line(2, "timeout"), but={"python": A})
       for text in ("soon", "0", "-1", "2h", "1,5", "1M", "1h1s", "nan", "")},
    "timeout .5": Vector(ONE + "timeout = .5\n", line(2, "timeout"),
                         but={"go": Settings(timeout_ms=500), "python": A}),
    "color": Vector(ONE + "color = never\n", A),
    "unknown color": Vector(ONE + "color = red\n", line(2, "color"),
                            but=dict.fromkeys(LIBRARIES, A)),
}

PATHS = {
    "relative": Vector(ONE + "token-file = token\nca = ./ca.crt\ncert = client.crt\n"
                       "key = ../callsign/client.key\n",
                       Settings("a:1", "token", "ca.crt", "client.crt", "client.key")),
    "absolute": Vector(ONE + "ca = <dir>/ca.crt\n", Settings(ca="ca.crt")),
    "home": Vector(ONE + "ca = ~/.config/callsign/ca.crt\n", Settings(ca="ca.crt")),
    "no variables": Vector(ONE + "ca = $HOME/.config/callsign/ca.crt\n", Refusal(r"\$HOME")),
    "missing CA": Vector(ONE + "ca = absent\n", Refusal("callsign/absent")),
    "missing token": Vector("token-file = absent\n", Refusal("callsign/absent")),
    "missing certificate": Vector(ONE + "cert = absent\n", Refusal("callsign/absent")),
    "empty means none": Vector(ONE + "ca = ca.crt\nca =\ntoken-file = ''\ncert = # none\n", A),
    "the last file counts": Vector(ONE + "ca = absent\nca = ca.crt\n", Settings(ca="ca.crt")),
    **{f"name {text}": Vector(f"{ONE}ca = {text}\n", Settings(ca=name), files={name: "<ca>"})
       for text, name in {"my ca.crt ; comment": "my ca.crt", "a#1;2=3": "a#1;2=3",
                          "'a #1' # comment": "a #1", r'"a\"b\\c\d"': r'a"b\c\d',
                          r"'a\\b'": r"a\\b", "it's": "it's", "zürich": "zürich"}.items()},
}

WITH_CA = "[default]\nendpoint = d:4\nca = ca.crt\n[test]\n" + ONE + "[empty]\nca = ca.crt\n"
PRECEDENCE = {
    "endpoints replace the default": Vector(WITH_CA, BOTH, {"ENDPOINTS": " a:1, b:2,"}),
    "so does any variable": Vector(WITH_CA, DEFAULT, {"INSECURE_TOKEN": "no"}),
    "the file is then not read": Vector("[broken\n", A, {"ENDPOINTS": "a:1"}),
    "empty variables": Vector(ONE, A, {"ENDPOINTS": "", "PROFILE": "", "CA": "",
                                       "XDG_CONFIG_HOME": ""}),
    "profile": Vector(WITH_CA, A, {"PROFILE": "test"}),
    "profile replaces variables": Vector(WITH_CA, A, {"PROFILE": "test", "CA": "absent",
                                                      "INSECURE_TOKEN": "maybe"}),
    "profile and endpoints": Vector(WITH_CA, Refusal("both set"),
                                    {"PROFILE": "test", "ENDPOINTS": "a:1"}),
    "default without a heading": Vector(ONE, A, {"PROFILE": "default"}),
    "misspelt profile": Vector(WITH_CA, Refusal(r"\[tset\]"), {"PROFILE": "tset"}),
    "profile in another case": Vector(WITH_CA, Refusal(r"\[Test\]"), {"PROFILE": "Test"}),
    "profile without an endpoint": Vector(WITH_CA, Refusal(r"\[empty\]"), {"PROFILE": "empty"}),
    "profile without a file": Vector(None, Refusal("callsign/config"), {"PROFILE": "test"}),
    "XDG_CONFIG_HOME": Vector("[broken\n", A, {"XDG_CONFIG_HOME": "<dir>/xdg"},
                              {"xdg/callsign/config": ONE}),
    "variables are relative to the current directory": Vector(
        None, Settings(ca="ca.crt"), {"ENDPOINTS": "a:1", "CA": ".config/callsign/ca.crt"}),
    "only the shell expands ~ in variables": Vector(
        None, Refusal("~/"), {"ENDPOINTS": "a:1", "CA": "~/.config/callsign/ca.crt"}),
    "only commas": Vector(ONE, NO_ENDPOINT, {"ENDPOINTS": " , "}),
    "switch in a variable": Vector(None, Refusal("yes"), {"INSECURE_TOKEN": "maybe"}),
}

JOB = {"LOCK_ENDPOINTS": "lock:1", "OUTER_CONFIG": "<dir>/outer"}
JOB_OF_TEST = {**JOB, "PROFILE": "test", "OUTER_PROFILE": "test"}
LOCK = Settings("lock:1")
JOBS = {
    "own profile": Vector(ONE, A, {**JOB, "LOCK_CA": "absent"}, {"outer": ONE}),
    "run has no file": Vector(ONE, A, JOB),
    "own token": Vector("token-file = token\n", Settings(DEFAULT.endpoints, "token"), JOB),
    "own named profile": Vector(WITH_CA, A, JOB_OF_TEST),
    "own file with a mistake": Vector("[broken\n", line(1), JOB),
    "own broken link": Vector(BROKEN_LINK, Refusal("callsign/config"), JOB),
    "no file": Vector(None, LOCK, JOB),
    "no file for the named profile": Vector(None, LOCK, JOB_OF_TEST),
    "no default profile": Vector("[test]\n" + ONE, LOCK, JOB),
    "no named profile": Vector(ONE, LOCK, JOB_OF_TEST),
    "only preferences": Vector("color = never\n", LOCK, JOB),
    "the file of run": Vector(ONE, LOCK, {**JOB, "OUTER_CONFIG": "<dir>/config"}),
    "another path to it": Vector(ONE, LOCK, {**JOB, "OUTER_CONFIG": "<dir>/../callsign/config"}),
    "inherited endpoints": Vector(ONE, LOCK, {**JOB, "ENDPOINTS": "b:2", "OUTER_ENDPOINTS": "b:2"}),
    "own variable": Vector(ONE, Settings("lock:1", ca="ca.crt"), {**JOB, "CA": "<dir>/ca.crt"}),
    "run of 0.6.0": Vector(ONE, LOCK, {"LOCK_ENDPOINTS": "lock:1"}),
}

SEVENTEEN = ",".join(f"a:{port}" for port in range(1, 18))
GUARDED = {"TOKEN_FILE": "<dir>/token"}
ENDPOINTS = {
    **{text: Vector(None, Settings(text), {"ENDPOINTS": text})
       for text in ("a", "a:65535", "http://a", "https://a/", "HTTPS://A:1", "http://a:",
                    "my_host-1.example.:1", "192.0.2.1:1", "[2001:db8::1]:1", "http://[::1]")},
    "IPv6 with a zone": Vector(None, Settings("[fe80::1%25eth0]:1"),
                               {"ENDPOINTS": "[fe80::1%25eth0]:1"}, but={"erlang": NO_ENDPOINT}),
    "not ASCII": Vector(None, NO_ENDPOINT, {"ENDPOINTS": "bücher.example:1"},
                        but=dict.fromkeys(LIBRARIES, Settings("bücher.example:1"))),
    **{text: Vector(None, NO_ENDPOINT, {"ENDPOINTS": text})
       for text in ("8101", ":8101", "http://", "http://:1", "a:65536", "a:-1", "a:x", "a:1:2",
                    "::1", "2001:db8::1:8101", "[::1", "[a]:1", "[192.0.2.1]:1", "ftp://a:1",
                    "tcp://a:1", "http//a:1", "//a:1", "http://a:1/api", "http://a:1?b",
                    "http://a:1#b", "http://user:secret@a:1", "a:1;b:2", "a:1,;", '"a:1"',
                    "'a'", "$HOST:1", "<host>:1", "1=a:1", "a:1,b:x")},
    "17 endpoints": Vector(None, NO_ENDPOINT, {"ENDPOINTS": SEVENTEEN},
                           but=dict.fromkeys((*LIBRARIES, "erlang"), Settings(SEVENTEEN))),
    **{f"token to {text}": Vector(None, Settings(text, "token"), {"ENDPOINTS": text, **GUARDED})
       for text in ("LocalHost:1", "127.1.2.3:1", "[::1]:1", "0.0.0.0:1", "[::ffff:127.0.0.1]:1",
                    "https://192.0.2.1:1")},
    **{f"token to {text}": Vector(None, Refusal("(?i)insecure.token"),
                                  {"ENDPOINTS": text, **GUARDED})
       for text in ("192.0.2.1:1", "http://[2001:db8::1]:1", "localhost:1,192.0.2.1:1")},
    "insecure token": Vector(None, Settings("192.0.2.1:1", "token", insecure_token=True),
                             {"ENDPOINTS": "192.0.2.1:1", "INSECURE_TOKEN": "yes", **GUARDED}),
}

HTTP, HTTPS = "endpoint = 127.0.0.1:<port>\n", "endpoint = localhost:<tls>\nca = ca.crt\n"
SCHEMES = {
    "http is the default": Vector(HTTP, Request("port")),
    "capitals and a slash": Vector("endpoint = HTTP://LOCALHOST:<port>/\n", Request("port")),
    "IPv6": Vector("endpoint = [::1]:<port6>\n", Request("port6")),
    "a CA makes https the default": Vector(HTTPS, Request("tls")),
    "the scheme overrides a CA": Vector("endpoint = http://127.0.0.1:<port>\nca = ca.crt\n",
                                        Request("port")),
    "the CAs of the system": Vector("endpoint = https://localhost:<tls>\n", Distrust()),
    "another host name": Vector("endpoint = 127.0.0.1:<tls>\nca = ca.crt\n", Distrust()),
    "certificate and key": Vector(HTTPS + "cert = client.crt\nkey = client.key\n",
                                  Request("tls", has_certificate=True)),
    "both in one file": Vector(HTTPS + "cert = client.pem\n", Request("tls", has_certificate=True)),
}


def token_file(content, result=None):
    return Vector(HTTP + "token-file = token\n", result or Request("port", "secret"),
                  files={"token": content})


TOKEN_FILES = {
    "no line end": token_file("secret"),
    "BOM and CRLF": token_file(Saved("secret\n", "utf-8-sig", "\r\n")),
    "comments and quotes": token_file(Saved('# Zürich\n\n "secret" # mine\n', "latin-1")),
    "header": token_file("Authorization: Bearer secret\n"),
    "UTF-16": token_file(Saved("secret\n", "utf-16"), Refusal("UTF-16")),
    "open quote": token_file('"secret\n', Refusal("quote|token")),
    "two words": token_file("secret admin\n", Refusal("token")),
    "empty": token_file("", Refusal("token")),
}


def ca_file(content, result=None, **but):
    return Vector(HTTPS, result or Request("tls"), files={"ca.crt": content}, but=but)


NO_CA = Refusal("callsign/ca.crt")
DAMAGED = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
CA_FILES = {
    "first of two": ca_file("<ca><other>"),
    "last of two": ca_file("<other><ca>"),
    "twice": ca_file("<ca><ca>"),
    "text between": ca_file("# Zürich\n<other>\nsubject=CN = ours\n-----\n<ca>The end"),
    "Latin-1 between": ca_file(Saved("Zürich\n<ca>", "latin-1")),
    "BOM": ca_file(Saved("<ca>", "utf-8-sig")),
    "two files with a BOM": ca_file("\ufeff<other>\ufeff<ca>"),
    "CRLF": ca_file(Saved("<other><ca>", line_end="\r\n")),
    "CR": ca_file(Saved("<ca>", line_end="\r")),
    "indented": ca_file(Saved("\n<ca>", line_end="\n    ")),
    "blanks at line ends": ca_file(Saved("<ca>", line_end=" \n")),
    "one line": ca_file(Saved("<other><ca>", line_end="")),
    "with a key": ca_file("<key><ca>"),
    "another CA": ca_file("<other>", Distrust()),
    "empty": ca_file("", NO_CA),
    "only text": ca_file("404 Not Found\n", NO_CA),
    "only a key": ca_file("<key>", NO_CA),
    "UTF-16": ca_file(Saved("<ca>", "utf-16"), NO_CA),
    "a directory": ca_file(DIRECTORY, NO_CA),
    "damaged": ca_file(DAMAGED, NO_CA),
    "one of two is damaged": ca_file("<ca>" + DAMAGED, NO_CA, go=Request("tls")),
}

VECTORS = {f"{group}: {name}": vector
           for group, vectors in {"saved": SAVED, "syntax": SYNTAX, "value": VALUES, "path": PATHS,
                                  "precedence": PRECEDENCE, "job": JOBS, "endpoint": ENDPOINTS,
                                  "scheme": SCHEMES, "token": TOKEN_FILES, "CA": CA_FILES}.items()
           for name, vector in vectors.items()}
