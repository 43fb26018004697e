"""Clusters that are created with `callsignd init` and `callsignd join`."""

import configparser
import datetime
import email.utils
import json
import os
import ssl
import time

import api
import clocks
import cluster as clusters
from command import DONE, callsign


def now():
    """In the format of the API, in which times can be compared as texts."""
    return datetime.datetime.now(datetime.UTC).strftime("%FT%T.%f")[:-3] + "Z"


class Host(clusters.Replica):
    """A replica that has only what init or join has written to its directory."""

    def __init__(self, folder, replica_id, flags=()):
        self.dir = folder / f"host-{replica_id}"
        self.clock_file = folder / f"clock-{replica_id}"
        super().__init__(folder, replica_id, flags, self.dir / "data")

    def command(self):
        return [*map(str, self.wrapper), str(self.daemon), "--config",
                str(self.dir / "callsignd.conf"), *self.flags]

    def prepare(self, *words, wrapper=(), **more):
        """Runs `callsignd WORDS` for this host. The home directory is the folder of the cluster."""
        return clusters.run(*wrapper, self.daemon, *words, "--address", api.HOST, "--peer-port",
                            self.peer_port, "--http-port", self.http_port, "--dir", self.dir,
                            env={"PATH": os.environ["PATH"], "HOME": str(self.folder)}, **more)

    def fake_clock(self, days=0):
        """From the next start on, set_clock() can change the wall clock of this replica."""
        self.write_clock(days)
        self.wrapper = clocks.faked(f"FAKETIME_TIMESTAMP_FILE={self.clock_file}")

    def write_clock(self, days):
        self.clock_file.with_suffix(".new").write_text(f"{days:+}d")
        self.clock_file.with_suffix(".new").replace(self.clock_file)

    def set_clock(self, days):
        """Returns when the clock is that many days ahead."""
        self.write_clock(days)
        clusters.eventually(f"the clock of replica {self.id} jumps",
                            lambda: self.days_ahead() == days)

    def ask_unchecked(self, target):
        """Without a check of the certificate, which depends on the clocks."""
        unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # does not load the CAs of the system
        unchecked.check_hostname = False
        unchecked.verify_mode = ssl.CERT_NONE
        with api.Api(self.http_port, access=api.Access(unchecked, self.access.token)) as a:
            return a.request("GET", target)

    def days_ahead(self):
        date = email.utils.parsedate_to_datetime(self.ask_unchecked("/livez").headers["date"])
        return round((date.timestamp() - time.time()) / 86400)

    def clock_offsets(self):
        """By how many days the clocks of the other members are ahead, as far as this one knows."""
        members = self.ask_unchecked("/api/cluster").json()["members"]
        return {m["id"]: round(m["clock_offset_ms"] / 86_400_000)
                for m in members if "clock_offset_ms" in m}

    def events(self, name):
        return self.log.count(f" event={name} ")


class Managed(clusters.Cluster):
    """Begins with one replica, which is not started. All requests have the admin token."""

    def __init__(self, folder, flags=()):
        super().__init__(folder, 0, flags)
        self.fakes_clocks = False
        self.access = api.Access()
        self.ca_file = None
        self.new_host()

    def __getitem__(self, replica_id):
        """Ids have gaps if invitations were not used."""
        return next(host for host in reversed(self.replicas) if host.id == replica_id)

    def new_host(self):
        host = Host(self.folder, len(self.replicas) + 1, self.flags)
        host.access = self.access
        if self.fakes_clocks:
            host.fake_clock()
        self.replicas.append(host)
        return host

    def fake_clocks(self):
        """Each host, also a later one, gets a clock that Host.set_clock() changes."""
        self.fakes_clocks = True
        for host in self:
            host.fake_clock()
        return self

    def init(self, *options, wrapper=()):
        done = self[1].prepare("init", *options, wrapper=wrapper)
        assert done.returncode == 0, done.stderr
        profiles = self.folder / ".config/callsign"
        profile = configparser.ConfigParser()
        profile.read(profiles / "config")
        self.ca_file = profiles / profile["default"]["ca"]
        self.access.token = (profiles / profile["default"]["token-file"]).read_text().strip()
        self.load_ca()
        self.start().wait_ready()
        clusters.eventually("the CA is in the log",
                            lambda: self[1].ask("GET", "/api/tokens").status != 503)
        return self

    def load_ca(self):
        """New connections of the tests trust what the file of the profile has now."""
        self.access.context = ssl.create_default_context(cafile=self.ca_file)
        self.access.context.verify_flags |= ssl.VERIFY_X509_STRICT

    def run(self, *words, token=None):
        """Runs `callsign WORDS` with the profile that init has written, or with this token."""
        if token:
            (self.folder / "token").touch(0o600)
            (self.folder / "token").write_text(token)
            words += ("--token-file", self.folder / "token")
        return callsign(*words, "--profile", "default", endpoints=self.running(),
                        env={"HOME": str(self.folder), "XDG_CONFIG_HOME": ""})

    def output(self, *words):
        done = self.run(*words)
        assert done.returncode == DONE, done.stderr
        return done.stdout.strip()

    def json(self, *words):
        return json.loads(self.output(*words, "--json"))

    def invite(self, *options):
        """Returns the invitation in the line that the command prints."""
        program, command, invitation, *rest = self.output("member", "invite", *options).split()
        assert (program, command, rest) == ("callsignd", "join", ["--address", "HOST"])
        return invitation

    def join(self, *options):
        """Adds a host, and waits until it votes."""
        invitation = self.invite(*options)
        host = self.new_host()
        done = host.prepare("join", invitation)
        assert done.returncode == 0, done.stderr
        return self.start_joined(host)

    def start_joined(self, host):
        host.start()
        host.wait_ready()
        clusters.eventually(f"replica {host.id} votes",
                            lambda: self.roles().get(host.id) == "voter")
        return host

    def roles(self):
        return {m["id"]: m["role"] for m in self.leader().state().get("members", [])}

    def wait_phase(self, phase):
        clusters.eventually(f"the CA is {phase}",
                            lambda: self.json("ca", "status")["phase"] == phase)

    def rotate(self, *options):
        """Replaces the CA as docs/operations/security.md describes, but does not wait."""
        self.output("ca", "rotate", *options)
        self.output("ca", "update")
        self.load_ca()
        self.output("ca", "rotate", "--grace", "0")

    def ask_to_join(self, invitation, replica, key="host"):
        """Sends the request of `callsignd join`, without its check of the CA."""
        body = {"id": 1, "peer_address": f"{api.HOST}:1", "http_address": f"{api.HOST}:2"}
        return replica.ask("POST", "/api/cluster/join", body,
                           {"Authorization": f"Bearer {invitation}", "Idempotency-Key": key})

    def status_with(self, token, replica, target="/api/registry/absent"):
        with api.Api(replica.http_port, access=api.Access(self.access.context, token)) as a:
            return a.request("GET", target).status
