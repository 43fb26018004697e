"""The network of the pods: addresses, DNS and Services. It has no route to the outside."""

import contextlib
import functools
import ipaddress
import itertools
import random
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import kube_api
from kube_api import Missing, Object, Objects

GATEWAY = "10.244.0.1"
SERVICE_RANGE = "10.96.0.0/16"
MESH_RANGE = "10.97.0.0/16"
API_SERVICE = "10.96.0.1"
DOMAIN = "svc.cluster.local"
DNS_CACHE_S = 30  # as in the configuration of CoreDNS that kubeadm writes
DNS_HEADER_BYTES = 12
DNS_TYPE_A = b"\0\1"

Address = tuple[str, int]


def run_ip(*lines: str, enter: tuple[str, ...] = ()) -> None:
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


def create() -> None:
    # Without a fixed address, a bridge changes its address when ports come and go.
    run_ip("link set lo up", "link add pods address 02:00:00:00:00:01 type bridge",
           f"address add {GATEWAY}/16 dev pods", "link set pods up",
           f"route add local {SERVICE_RANGE} dev lo", f"route add local {MESH_RANGE} dev lo")


def resolv_conf(namespace: str) -> str:
    return (f"search {namespace}.{DOMAIN} {DOMAIN} cluster.local\n"
            f"nameserver {GATEWAY}\noptions ndots:5\n")


class Interface:
    """The network namespace of a pod, with an address that no pod had before."""

    numbers = itertools.count(1)

    def __init__(self, file: Path) -> None:
        number = next(self.numbers)
        self.address = str(ipaddress.ip_address(GATEWAY) + number)
        self.port = f"pod{number}"
        self.enter = ("nsenter", f"--net={file}")
        file.touch()
        subprocess.run(["unshare", f"--net={file}", "true"], check=True)
        run_ip(f"link add {self.port} type veth peer name eth0 netns {file}",
               f"link set {self.port} master pods up")
        run_ip("link set lo up", f"address add {self.address}/16 dev eth0", "link set eth0 up",
               f"route add default via {GATEWAY}", enter=self.enter)

    def remove(self) -> None:
        run_ip(f"link delete {self.port}")


def ready_endpoints(objects: Objects, service: Object) -> Iterator[tuple[Object, list[Object]]]:
    """Yields each endpoint with its ports."""
    for piece in objects.all("endpointslices"):
        metadata = piece["metadata"]
        owner = (metadata["namespace"], metadata["labels"]["kubernetes.io/service-name"])
        if owner != kube_api.key_of(service):
            continue
        for endpoint in piece["endpoints"] or []:
            if endpoint["conditions"]["ready"]:
                yield endpoint, piece["ports"]


class NameServer:
    """Keeps each response for DNS_CACHE_S, also a negative one.

    The file pinned/NAME has an address that replaces the current ones of that name. The file
    uncached/NAMESPACE turns the cache off for the names in that namespace. With the file
    meshed/NAMESPACE, the name of a pod leads to its proxy.
    """

    def __init__(self, objects: Objects) -> None:
        self.objects = objects
        self.cache: dict[str, tuple[float, list[str]]] = {}
        threading.Thread(target=self.serve, daemon=True).start()

    def look_up(self, name: str) -> list[str]:
        labels = name.removesuffix(f".{DOMAIN}").split(".")
        if not name.endswith(f".{DOMAIN}") or len(labels) < 2:
            return []
        with contextlib.suppress(FileNotFoundError):
            return Path("pinned", name).read_text().split()
        *host, service_name, namespace = labels
        try:
            service = self.objects.get("services", namespace, service_name)
        except Missing:
            return []
        if not host and service["spec"]["clusterIP"] != "None":
            return [service["spec"]["clusterIP"]]
        pods = [endpoint["addresses"][0] for endpoint, _ in ready_endpoints(self.objects, service)
                if host in ([], [endpoint.get("hostname")])]
        if Path("meshed", namespace).is_file():
            ports = tuple(port["port"] for port in service["spec"]["ports"])
            return [mesh_address(pod, ports) for pod in pods]
        return pods

    def respond(self, query: bytes) -> bytes:
        labels = []
        at = DNS_HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1:at + 1 + length].decode().lower())
            at += 1 + length
        name = ".".join(labels)
        expires, addresses = self.cache.get(name, (0, []))
        namespace = name.removesuffix(f".{DOMAIN}").rpartition(".")[2]
        if time.monotonic() >= expires or Path("uncached", namespace).is_file():
            addresses = self.look_up(name)
            self.cache[name] = (time.monotonic() + DNS_CACHE_S, addresses)
        flags = 0x8580 if addresses else 0x8583  # no error, or no such name
        if query[at + 1:at + 3] != DNS_TYPE_A:
            addresses = []
        header = query[:2] + struct.pack(">5H", flags, 1, len(addresses), 0, 0)
        record = struct.pack(">3HIH", 0xC000 + DNS_HEADER_BYTES, 1, 1, DNS_CACHE_S, 4)
        records = b"".join(record + socket.inet_aton(address) for address in addresses)
        return header + query[DNS_HEADER_BYTES:at + 5] + records

    def serve(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
            server.bind((GATEWAY, 53))
            while True:
                query, client = server.recvfrom(512)
                with contextlib.suppress(OSError):
                    server.sendto(self.respond(query), client)


def copy_stream(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


class Proxy:
    """Accepts each connection, and forwards it to a random target. Closes it if that fails."""

    def __init__(self, address: Address, targets: Callable[[], list[Address]]) -> None:
        self.targets = targets
        self.listener = socket.create_server(address)
        threading.Thread(target=self.serve, daemon=True).start()

    def forward(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError):
            targets = self.targets()
            if not targets:
                return
            with socket.create_connection(random.choice(targets)) as server:
                requests = threading.Thread(target=copy_stream, args=(client, server), daemon=True)
                requests.start()
                copy_stream(server, client)
                requests.join()

    def serve(self) -> None:
        while True:
            client, _ = self.listener.accept()
            threading.Thread(target=self.forward, args=(client,), daemon=True).start()


def forward_service(objects: Objects, service: Object, port: Object) -> None:
    cluster_ip = service["spec"]["clusterIP"]

    def list_targets() -> list[Address]:
        if cluster_ip == API_SERVICE:
            return [kube_api.ADDRESS]
        return [(endpoint["addresses"][0], target["port"])
                for endpoint, targets in ready_endpoints(objects, service)
                for target in targets if target["name"] == port.get("name", "")]

    Proxy((cluster_ip, port["port"]), list_targets)


@functools.cache
def mesh_address(pod_address: str, ports: tuple[int, ...]) -> str:
    """Starts a proxy in front of a pod, as a service mesh does, and returns its address."""
    number = int(ipaddress.ip_address(pod_address)) - int(ipaddress.ip_address(GATEWAY))
    address = str(ipaddress.ip_network(MESH_RANGE)[number])
    for port in ports:
        targets = [(pod_address, port)]
        Proxy((address, port), targets.copy)
    return address
