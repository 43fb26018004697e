"""Runs a command with the URL of a new, empty replica as its last argument."""

import subprocess
import sys
import tempfile

import api
import cluster as clusters

with tempfile.TemporaryDirectory() as folder, clusters.Cluster(folder, 1) as one:
    url = f"http://{api.HOST}:{one.start().wait_ready()[1].http_port}"
    done = subprocess.run([*sys.argv[1:], url], timeout=clusters.LONG_WAIT_S, check=False)
sys.exit(done.returncode)
