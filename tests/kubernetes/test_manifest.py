"""deploy/kubernetes/callsign.yaml, installed by the commands at its top."""

import re

from cluster import TOP
from kube_namespace import WAIT_S, Namespace, wait_for

MANIFEST = TOP / "deploy/kubernetes/callsign.yaml"
COMMANDS = re.sub(r"(?m)^#   ", "", re.search(r"(?m)(?:^#   .*\n)+", MANIFEST.read_text())[0])
PREPARE, APPLY, CONFIRM = re.split(r"(kubectl apply .*\n)", COMMANDS)
PODS = ["callsign-0", "callsign-1", "callsign-2"]
ACCESS = ["--endpoint=https://localhost:8101", "--ca=/etc/callsignd/http/ca.crt",
          "--token-file=/etc/callsignd/http/pods.token"]


def install(namespace: Namespace, commands: str) -> None:
    namespace.load_image("callsign:latest")
    namespace.use_all_nodes()
    namespace.run("bash", "-ec", commands)


def confirm(namespace: Namespace) -> None:
    """Prints the calls of `kubectl exec` and then makes them, as there is no real kubelet."""
    for pod in PODS:
        wait_for(f"{pod} waits", lambda pod=pod: "bootstrap_unconfirmed" in namespace.log(pod))
    assert namespace.exec(PODS[0], "callsign", "put", "early", "1", "2", *ACCESS).returncode != 0
    for call in namespace.run("bash", "-ec", f'kubectl() {{ echo "$@"; }}; {CONFIRM}').splitlines():
        _, pod, _, *words = call.split()
        done = namespace.exec(pod, *words)
        assert done.returncode == 0, done.stderr
    namespace.wait_rolled_out("callsign")


def lose_volumes(namespace: Namespace, *pods: str) -> None:
    def have_restarted() -> bool:
        return all(namespace.log(pod).count("event=bootstrapped") > starts[pod] for pod in pods)

    starts = {pod: namespace.log(pod).count("event=bootstrapped") for pod in pods}
    namespace.kubectl("delete", "pvc", "--wait=false", *[f"data-{pod}" for pod in pods])
    namespace.kubectl("delete", "pod", "--force", "--wait=false", *pods)
    wait_for("the pods have new volumes", have_restarted)


def next_fencing_token(namespace: Namespace) -> int:
    done = namespace.exec(PODS[0], "callsign", "run", "fence", f"--wait={WAIT_S}", *ACCESS, "--",
                          "printenv", "CALLSIGN_REVISION")
    assert done.returncode == 0, done.stderr
    return int(done.stdout)


def test_the_manifest_yields_a_cluster_that_heals_a_lost_volume(namespace: Namespace) -> None:
    install(namespace, PREPARE + APPLY)
    confirm(namespace)
    before = next_fencing_token(namespace)
    lose_volumes(namespace, PODS[0])
    namespace.wait_rolled_out("callsign")
    assert next_fencing_token(namespace) > before


def test_an_upgraded_installation_starts_over_only_if_confirmed(namespace: Namespace) -> None:
    released = re.sub(r".*CALLSIGN_CONFIRM_BOOTSTRAP.*\n", "", MANIFEST.read_text())
    install(namespace, PREPARE)
    namespace.run("kubectl", "apply", "--filename=-", stdin=released)
    namespace.wait_rolled_out("callsign")
    first = next_fencing_token(namespace)
    namespace.kubectl("apply", f"--filename={MANIFEST}")
    namespace.wait_rolled_out("callsign")
    second = next_fencing_token(namespace)
    lose_volumes(namespace, *PODS)
    confirm(namespace)
    assert first < second < next_fencing_token(namespace)


def test_the_namespace_refuses_a_pod_without_restrictions(namespace: Namespace) -> None:
    namespace.kubectl("wait", "--for=create", "serviceaccount/default")
    done = namespace.attempt("kubectl", "run", "plain", "--image=callsign")
    assert 'violates PodSecurity "restricted' in done.stderr
