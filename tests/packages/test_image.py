"""A container of the image starts as the Dockerfile says."""

import json

import api
import cluster as clusters


def test_a_container_of_the_image(stages):
    """Starts as a user without rights, is healthy, and stops in order."""
    image = stages[-1]
    entry = json.loads(image.settings["ENTRYPOINT"])
    check = json.loads(image.settings["HEALTHCHECK"].split("CMD ", 1)[1])
    assert image.settings["STOPSIGNAL"] == "SIGTERM"
    assert not image.root.has("/src") and not image.root.has("/usr/bin/gcc")
    port, peer = clusters.free_port(), clusters.free_port()
    env = {**image.env, "CALLSIGN_HTTP": f"{api.HOST}:{port}",
           "CALLSIGN_PEER": f"{api.HOST}:{peer}", "CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{port}"}
    user = f"{image.user}:{image.user}"
    process = image.root.start(*entry, user=user, env=env)

    def healthy():
        assert process.poll() is None, "the container ended"
        return image.root.run(*check, user=user, env=env, check=False).returncode == 0

    clusters.eventually("the container is healthy", healthy)
    image.root.run("callsign", "put", "in/a/container", "1", "2", user=user, env=env)
    assert image.root.has(image.settings["VOLUME"] + "/identity")
    process.terminate()
    assert process.wait(clusters.WAIT_S) == 0
    assert image.root.run(*check, user=user, env=env, check=False).returncode != 0
