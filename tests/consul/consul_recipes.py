"""Runs the commands of docs/consul/recipes.md."""

import re
import shutil
import sys

from cluster import TOP
from consul_host import EXAMPLES, serves, soon

PAGE = (TOP / "docs/consul/recipes.md").read_text()
WEB_PORT = 8080


def commands(heading):
    """The blocks of shell commands in a section."""
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def copy_examples(host):
    shutil.copytree(EXAMPLES, host.directory, dirs_exist_ok=True)


def start_web_server(host):
    server = host.start("web", sys.executable, "-m", "http.server", "-b", "127.0.0.1",
                        str(WEB_PORT))
    soon("the web server responds", lambda: serves(WEB_PORT, "/"))
    return server


def start_dns(host):
    copy_examples(host)
    return host.start("dns", "sh", "-c", f"exec {commands('DNS')[0]}")


def dig(host, name, kind="A"):
    """The sorted records, or None without a response. A relative name is in service.consul."""
    if not name.endswith("."):
        name += ".service.consul."
    done = host.attempt("dig", "+short", "+tries=1", "-p", "8600", "@127.0.0.1", name, kind)
    return sorted(done.stdout.splitlines()) if done.returncode == 0 else None


def with_resolver(host):
    """Starts a resolver on port 53. Returns the prefix for commands that shall use it."""
    [forward] = re.findall("`(--server=.*?)`", PAGE)
    host.start("resolver", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv",
               forward)
    host.write("resolv.conf", "nameserver 127.0.0.1\noptions timeout:1\n")
    script = 'mount --bind resolv.conf /etc/resolv.conf && exec "$@"'
    return ["unshare", "--mount", "--propagation=private", "sh", "-c", script, "sh"]
