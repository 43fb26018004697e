"""Runs a Kubernetes with three nodes in the current directory, until standard input ends.

etcd, the API server, the controller manager and the scheduler are real, and listen on loopback.
The kubelet, DNS, Services and the provisioner of volumes are imitated. This program must be the
first process of new PID, mount and network namespaces, so that nothing outlives it. It prints one
line when it is ready.
"""

import json
import os
import select
import subprocess
import sys
import threading
import time
from pathlib import Path

import kube_api
import kube_network
import kube_pods
import kube_volumes
from kube_api import Object, Objects

START_S = 180
CONTROLLERS = ("cronjob,deployment,disruption,endpointslice,garbagecollector,job,"
               "persistentvolume-binder,pvc-protection,replicaset,root-ca-cert-publisher,"
               "serviceaccount,statefulset,ttl-after-finished")


def start(program: str, *arguments: str) -> None:
    with open(f"{program}.log", "wb") as log:
        subprocess.Popen([program, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def is_api_ready() -> bool:
    try:
        with kube_api.send("GET", "/readyz") as response:
            return response.status == 200
    except OSError:
        return False


def start_api_server() -> None:
    host, port = kube_api.ADDRESS
    subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout",
                    "-out", "accounts.key"], check=True)
    Path("tokens.csv").write_text(f"{kube_api.TOKEN},admin,1,system:masters\n")
    start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
    start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={host}",
          f"--advertise-address={host}", f"--secure-port={port}", "--cert-dir=certificates",
          "--endpoint-reconciler-type=none", "--token-auth-file=tokens.csv",
          "--authorization-mode=RBAC", "--disable-admission-plugins=TaintNodesByCondition",
          "--enable-admission-plugins=PodNodeSelector", "--service-account-key-file=accounts.key",
          "--service-account-signing-key-file=accounts.key",
          "--service-account-issuer=https://kubernetes.default.svc",
          f"--service-cluster-ip-range={kube_network.SERVICE_RANGE}")
    deadline = time.monotonic() + START_S
    while not is_api_ready():
        assert time.monotonic() < deadline, Path("kube-apiserver.log").read_text()[-2000:]
        time.sleep(0.25)


def start_controllers() -> None:
    host, port = kube_api.ADDRESS
    server = {"server": f"https://{host}:{port}", "certificate-authority": kube_api.CERTIFICATE}
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": kube_api.TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    common = ("--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0")
    start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}",
          f"--root-ca-file={kube_api.CERTIFICATE}", "--flex-volume-plugin-dir=plugins",
          "--pvclaimbinder-sync-period=1s")
    start("kube-scheduler", *common)


def register_nodes() -> None:
    for name in ("node-1", "node-2", "node-3"):
        kube_api.request("POST", "/api/v1/nodes", {
            "metadata": {"name": name,
                         "labels": {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux"}},
            "status": {"capacity": {"cpu": "1000", "memory": "1Ti", "pods": "1000"}}})
    kube_api.request("POST", "/apis/storage.k8s.io/v1/storageclasses", {
        "metadata": {"name": "standard",
                     "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "callsign.invalid/directories",
        "volumeBindingMode": "WaitForFirstConsumer"})


def run_nodes() -> None:
    objects = Objects()
    kube_network.NameServer(objects)
    seen: set[str] = set()

    def is_new(item: Object) -> bool:
        known = item["metadata"]["uid"] in seen
        seen.add(item["metadata"]["uid"])
        return not known

    while not select.select([sys.stdin], [], [], kube_pods.TICK_S)[0]:
        for claim in objects.all("persistentvolumeclaims"):
            if "volume.kubernetes.io/selected-node" in claim["metadata"].get("annotations", {}):
                kube_volumes.provision(claim)
        for service in objects.all("services"):
            if service["spec"]["clusterIP"] != "None" and is_new(service):
                for port in service["spec"]["ports"]:
                    kube_network.forward_service(objects, service, port)
        for pod in objects.all("pods"):
            if "nodeName" in pod["spec"] and is_new(pod):
                threading.Thread(target=kube_pods.Pod(objects, pod).run, daemon=True).start()


def main() -> None:
    if os.getpid() != 1:
        sys.exit(__doc__)
    os.umask(0o022)
    kube_network.create()
    start_api_server()
    register_nodes()
    start_controllers()
    print("ready", flush=True)
    run_nodes()


if __name__ == "__main__":
    main()
