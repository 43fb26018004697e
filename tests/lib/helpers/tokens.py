"""Makes tokens and their files."""

import json

import cluster as clusters

DOCUMENT = json.loads((clusters.TOP / "http" / "openapi.json").read_text(encoding="utf-8"))
OPERATIONS = [(method.upper(), path, o) for path, item in DOCUMENT["paths"].items()
              for method, o in item.items() if method in ("get", "put", "post", "delete", "patch")]


def create_token(cluster, name):
    return cluster.output("token", "create", name, "write") + "\n"


def token_file(cluster, name):
    path = cluster.folder / "app.token"
    path.write_text(create_token(cluster, name))
    return path


def new_token(path, *words):
    made = clusters.run(clusters.DAEMON, "token", "new", path, *words)
    assert made.returncode == 0, made.stderr
    return made.stdout.strip()


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}
