"""Is registered while it serves, and frees its name on SIGTERM: ADDRESS=HOST:PORT plain.py"""

import os
import signal
import sys
from http.server import ThreadingHTTPServer

from lookup import Handler

import callsign

# By default SIGTERM ends Python at once. As an exception, it leaves the with blocks.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())

address = os.environ["ADDRESS"]
host, port = address.rsplit(":", 1)
server = ThreadingHTTPServer((host, int(port)), Handler)
with server, callsign.Client() as client, client.session(address=address) as session:
    session.put(f"web/{session.node_id}")
    server.serve_forever()
