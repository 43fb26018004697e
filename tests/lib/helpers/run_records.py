"""Reads what `callsign run` has reported."""

import api
from helpers.run import STARTED

LOOP = STARTED + "while :; do sleep 0.05; done"


def holders(replica, name):
    return replica.ask("GET", f"/api/history?name={api.quote(name)}").json()["holders"]


def endings(replica, name):
    return [(holder.get("outcome"), holder.get("reason")) for holder in holders(replica, name)]
