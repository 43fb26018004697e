"""Registers services at a gateway."""

import command


def put(gateway, path, body=None, status=200):
    response = gateway.ask("PUT", f"agent/{path}", body)
    assert response.status == status, (body, response.body)
    return response.body.decode()


def register(gateway, service_id="web", status=200, **fields):
    return put(gateway, "service/register", {"Name": "web", "ID": service_id, **fields}, status)


def succeed(cluster, *arguments):
    done = command.callsign(*arguments, endpoints=cluster)
    assert done.returncode == 0, done.stderr
