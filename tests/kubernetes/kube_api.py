"""A client of the API server, for the parts of Kubernetes that the tests imitate."""

import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any

Object = dict[str, Any]

ADDRESS = ("127.0.0.1", 6443)
CERTIFICATE = "certificates/apiserver.crt"
TOKEN = "administrator"
WATCHED = {
    "configmaps": "/api/v1",
    "endpointslices": "/apis/discovery.k8s.io/v1",
    "persistentvolumeclaims": "/api/v1",
    "pods": "/api/v1",
    "secrets": "/api/v1",
    "services": "/api/v1",
}


class Missing(Exception):
    """An object does not exist, or has been replaced."""


@contextlib.contextmanager
def send(method: str, path: str, body: Object | None = None) -> Iterator[http.client.HTTPResponse]:
    context = ssl.create_default_context(cafile=CERTIFICATE)
    kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": f"application/{kind}"}
    with contextlib.closing(http.client.HTTPSConnection(*ADDRESS, context=context)) as connection:
        connection.request(method, path, json.dumps(body) if body else None, headers)
        yield connection.getresponse()


def request(method: str, path: str, body: Object | None = None) -> Object:
    with send(method, path, body) as response:
        result = json.load(response)
    is_replaced = response.status == 422 and "metadata.uid" in result["message"]
    if response.status in (404, 409) or is_replaced:
        raise Missing(result["message"])
    assert response.status < 300, result
    return result


def key_of(item: Object) -> tuple[str, str]:
    return item["metadata"]["namespace"], item["metadata"]["name"]


class Objects:
    """Copies of the WATCHED objects of all namespaces, which threads keep current."""

    def __init__(self) -> None:
        self.kinds: dict[str, dict[tuple[str, str], Object]] = {kind: {} for kind in WATCHED}
        for kind in WATCHED:
            threading.Thread(target=self.follow, args=(kind,), daemon=True).start()

    def follow(self, kind: str) -> None:
        path = f"{WATCHED[kind]}/{kind}"
        while True:
            listed = request("GET", path)
            self.kinds[kind] = {key_of(item): item for item in listed["items"]}
            version = listed["metadata"]["resourceVersion"]
            with send("GET", f"{path}?watch=1&resourceVersion={version}") as response:
                for event in map(json.loads, response):
                    if event.get("type") == "DELETED":
                        del self.kinds[kind][key_of(event["object"])]
                    elif event.get("type") in ("ADDED", "MODIFIED"):
                        self.kinds[kind][key_of(event["object"])] = event["object"]

    def all(self, kind: str) -> list[Object]:
        return list(self.kinds[kind].values())

    def get(self, kind: str, namespace: str, name: str) -> Object:
        try:
            return self.kinds[kind][namespace, name]
        except KeyError:
            raise Missing(f"{kind}/{name} does not exist") from None
