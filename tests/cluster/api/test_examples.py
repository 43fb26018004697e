"""The API reference has a section for each route, and shows the responses of real replicas.

Each page runs on a new cluster. In a response on a page, "..." stands for any text.
CALLSIGN_WRITE_EXAMPLES=1 replaces the responses that differ, instead of failing.
"""

import os
import re
import shutil
import signal
import subprocess

import pytest

import api
import cluster as clusters

pytestmark = pytest.mark.manual

PAGES = [clusters.TOP / "docs/api.md", *sorted((clusters.TOP / "docs/api").glob("*.md"))]
ROUTE = re.compile(r'^ROUTE\(\w+,\s+"(\w+)",\s+"([^"]+)",\s+\w+,\s+ROLE_(\w+)', re.M)
# A section about a route begins with its method, its path and the token that it needs.
SECTION = re.compile(r"^## [^\n]+\n`(\w+) (/\S*)` needs ([^\n]+)\.\n(.*?)(?=^## |\Z)", re.M | re.S)
SPECIAL_ROLES = {"OPEN": "no token", "ANY": "a token of any role", "NODE": "the node's token"}
BLOCK = re.compile(r"(?<=^```console\n).*?(?=^```$)", re.M | re.S)
# A command, which may continue after a backslash or inside quotes, and its output.
COMMAND = re.compile(r"^\$ ((?:'[^']*'|\\\n|[^'\n])*)\n(.*?)(?=^\$ |\Z)", re.M | re.S)
ERROR = re.compile(r'"status":[45]\d\d,')
# Random values, which later commands may use.
RANDOM = re.compile(r'\b[0-9a-f]{16,32}\b')
# Values that differ from run to run, and that no other command uses. A claim has less time left
# after a slow response, which is then shorter.
CHANGING = re.compile(r'(?<=^Date: ).*|(?<=_index":)\d+|(?<="term":)\d+|(?<=contact_ms":)\d+'
                      r'|(?<="lag":)\w+|(?<=expires_in_ms":)\d+|(?<=^Content-Length: )\d+'
                      r'|(?<=lease_left_ms":)\d+|(?<="after":)\d+|\d{4}-\d\d-\d\dT[\d:.]+Z', re.M)


def list_commands(text):
    return [command for block in BLOCK.findall(text) for command in COMMAND.finditer(block)]


def without_variable_parts(text):
    return CHANGING.sub("", RANDOM.sub("", text))


def is_shown_as(printed, shown):
    pieces = without_variable_parts(shown).split("...")
    pattern = ".*".join(map(re.escape, pieces))
    return re.fullmatch(pattern, without_variable_parts(printed), re.S) is not None


class Examples:
    """Runs the commands of one page on a cluster, in their order."""

    def __init__(self, cluster, directory):
        self.replica = cluster[1]
        self.directory = directory
        self.env = {
            **{key: value for key, value in os.environ.items()
               if not key.startswith(("CALLSIGN_", "XDG_"))},
            "PATH": f"{clusters.BUILD.resolve()}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(directory),
            "CALLSIGN_ENDPOINTS": f"{api.HOST}:{self.replica.http_port}",
        }
        self.random = {}  # random value on the page -> value in this run
        self.addresses = {}  # address on the page -> address in this run
        ports = [(replica.http_port, replica.peer_port) for replica in cluster]
        ports.append((clusters.free_port(), clusters.free_port()))  # for a member that is added
        for number, (http, peer) in enumerate(ports, 1):
            self.addresses[f"{api.HOST}:810{number}"] = f"{api.HOST}:{http}"
            self.addresses[f"{api.HOST}:710{number}"] = f"{api.HOST}:{peer}"

    def run(self, command):
        for old, new in {**self.addresses, **self.random}.items():
            command = command.replace(old, new)
        stream = " -N " in command
        revision = self.replica.state()["revision"]
        lines = []
        with subprocess.Popen(command.replace("curl ", "curl -sS ", 1), shell=True, text=True,
                              cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env=self.env, start_new_session=True) as process:
            for line in process.stdout:
                lines.append(line.rstrip("\r\n"))
                if stream and line == f"id: {revision}\n":
                    os.killpg(process.pid, signal.SIGTERM)
                    break
        text = "\n".join(lines).rstrip("\n")
        for old, new in self.addresses.items():
            text = text.replace(new, old)
        return text

    def follow(self, match):
        """Returns the output of a command: as the page shows it, unless that is wrong."""
        shown = match[2].rstrip("\n")
        printed = self.run(match[1])
        self.random.update(zip(RANDOM.findall(shown), RANDOM.findall(printed), strict=False))
        if is_shown_as(printed, shown):
            return shown
        for old, new in self.random.items():
            printed = printed.replace(new, old)
        return printed

    def rewrite(self, block):
        examples = [f"$ {match[1]}\n{self.follow(match)}" for match in COMMAND.finditer(block[0])]
        return "\n\n".join(example.rstrip("\n") for example in examples) + "\n"


def is_settled(replica):
    """Whether the replica has all features, and knows the levels of all members."""
    state = replica.state()
    return all(member["level"] == state["level"] for member in state["members"])


def make_first_replica_lead(cluster):
    def leads():
        cluster[1].ask("POST", "/api/cluster/transfer-leader", {"to": 1})
        state = cluster[1].state()
        return state["state"] == "leader" and state["ready"] and state["health"] == "ok"

    clusters.eventually("replica 1 leads", leads)


@pytest.fixture
def examples(page, folder, new_cluster, new_managed):
    """Starts the cluster that the page describes."""
    for program in ("curl", "jq", "openssl"):
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
    if page.stem == "credentials":
        cluster = new_managed().init()
        shutil.copy(cluster.ca_file, folder / "ca.crt")
        (folder / "admin.header").write_text(f"Authorization: Bearer {cluster.access.token}\n")
    elif page.stem == "cluster":
        cluster = new_cluster(3).start().wait_ready()
        make_first_replica_lead(cluster)
    else:
        cluster = new_cluster(1).start().wait_ready()
    clusters.eventually("it has all features", lambda: is_settled(cluster[1]))
    return Examples(cluster, folder)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_examples_of_the_page(page, examples):
    text = page.read_text(encoding="utf-8")
    if os.environ.get("CALLSIGN_WRITE_EXAMPLES"):
        page.write_text(BLOCK.sub(examples.rewrite, text), encoding="utf-8")
        return
    commands = list_commands(text)
    assert commands
    for command in commands:
        assert examples.follow(command) == command[2].rstrip("\n"), command[1]


def method_of(command):
    explicit = re.search(r" -X (\w+)", command)
    if explicit:
        return explicit[1]
    has_body = " -d " in command or " --data-binary " in command
    return "POST" if has_body else "GET"


def has_successful_example(text, method, path):
    pattern = re.sub(r"\{\w+\}", "[^/?' ]+", re.sub(r"\{(name|key)\}", "[^?' ]+", path))
    for match in list_commands(text):
        command, shown = match.groups()
        has_path = re.search(rf":8101{pattern}([?' ]|$)", command)
        if has_path and method_of(command) == method and not ERROR.search(shown):
            return True
    return False


def test_each_route_has_a_section_with_its_role_and_an_example():
    table = (clusters.TOP / "http/routes.def").read_text()
    routes = [(method, path, SPECIAL_ROLES.get(role, f"the role `{role.lower()}`"))
              for method, path, role in ROUTE.findall(table)]
    assert len(routes) == table.count("\nROUTE(")
    sections = [s for page in PAGES for s in SECTION.findall(page.read_text(encoding="utf-8"))]
    assert sorted(section[:3] for section in sections) == sorted(routes)
    for method, path, _, text in sections:
        assert has_successful_example(text, method, path), f"{method} {path} has no example"
