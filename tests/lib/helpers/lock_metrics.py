"""Reads the metrics of locks."""

import re
import urllib.parse

from command import DONE, NOT_FOUND, REFUSED, callsign

STATUSES = {"ok": DONE, "no_holder": NOT_FOUND, "no_standby": REFUSED, "unstable": REFUSED,
            "starting": REFUSED, "stopping": REFUSED}


def scrape(replica, *names, headers=None, **more):
    query = urllib.parse.urlencode({"name": names, **more}, doseq=True)
    return replica.ask("GET", f"/metrics/locks?{query}", None, headers)


def gauges(replica, name, **more):
    response = scrape(replica, name, **more)
    assert response.status == 200, response
    samples = re.findall(r"(?m)^callsign_lock_(\w+){.*} (\d+)$", response.body.decode())
    return {gauge: int(value) for gauge, value in samples}


def verdict(replica, name, *options):
    done = callsign("health", "--lock", name, *options, endpoints=[replica])
    word = done.stdout.strip().partition(":")[0]
    assert (done.returncode, done.stderr) == (STATUSES.get(word), "")
    return word
