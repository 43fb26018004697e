"""callsign run as a supervisor: no descendant of its command works after it, or after its lease."""

import os
import signal

import pytest

import cluster as clusters
from cluster import eventually
from command import DONE, UNAVAILABLE, callsign, url
from helpers.run_processes import AS_PROCESS_1, STUBBORN, children, started, words

DESCENDANTS = [f"setsid {STUBBORN} &", f"timeout 600 {STUBBORN} &", f"({STUBBORN} &);"]


@pytest.mark.parametrize("end", [pytest.param("exit", marks=pytest.mark.essential),
                                 "SIGTERM", "SIGKILL", "SIGSTOP", "reaper", "removed"])
def test_none_is_left_when_the_next_one_begins(shared, name, end):
    command = list(words(shared[1], name, " ".join(DESCENDANTS) + " read line", 6))
    command[2:2] = "--stop-leftovers", "--stop-timeout", "1"
    with started(*command) as first:
        pids = [first.stdout.readline().strip() for _ in DESCENDANTS]
        if end == "exit":
            first.stdin.close()
        elif end == "reaper":
            os.kill(children(first.pid)[0], signal.SIGKILL)
        elif end == "removed":
            assert callsign("remove", name, endpoints=[shared[2]]).returncode == DONE
            assert first.wait(clusters.WAIT_S) == UNAVAILABLE
        else:
            first.send_signal(getattr(signal, end))
        left = f"for p in {' '.join(pids)}; do [ ! -e /proc/$p ] || echo $p; done"
        second = clusters.run(*words(shared[2], name, left))
        assert (second.returncode, second.stdout) == (DONE, "")


@pytest.mark.parametrize("end", ["exit", "SIGTERM"])
def test_descendants_get_the_grace_period(shared, name, end):
    """This one needs an answer before it can end."""
    child = 'trap "echo asked; read answer <&3; echo \\$answer; exit" TERM; echo begun; ' \
            'while :; do sleep 0.01; done'
    script = f"exec 3<&0; setsid sh -c '{child}' & read line"
    with started(*words(shared[1], name, script, 600)) as running:
        assert running.stdout.readline() == "begun\n"
        if end == "exit":
            print(file=running.stdin, flush=True)
        else:
            running.terminate()
        assert running.stdout.readline() == "asked\n"
        assert callsign("get", name, endpoints=[shared[2]]).returncode == DONE
        print("finished", file=running.stdin, flush=True)
        assert running.stdout.readline() == "finished\n"
        assert running.wait(clusters.WAIT_S) == (0 if end == "exit" else 128 + signal.SIGTERM)


def test_signals_are_passed_on(shared, name):
    numbers = [signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH, signal.SIGALRM, signal.SIGRTMIN]
    traps = "".join(f"trap 'echo {n:d}' {n:d}; " for n in numbers)
    with started(*words(shared[1], name, traps + "echo; while :; do sleep 0.01; done")) as running:
        running.stdout.readline()
        for number in numbers:
            running.send_signal(number)
            assert int(running.stdout.readline()) == number


def test_no_descriptor_is_leaked(shared, name):
    done = clusters.run(*words(shared[1], name, "ls /proc/$$/fd; :"))
    assert done.stdout.split() == ["0", "1", "2"]


@pytest.fixture
def process_1():
    if clusters.run(*AS_PROCESS_1, "true").returncode != 0:
        pytest.skip("PID namespaces are not allowed here")
    return lambda *command: started(*AS_PROCESS_1, *command)


def reuse_id(fifo):
    """Returns a script that starts the process $other with the id $id. It tries repeatedly, because
    the id may still be in use, or another process may get it first."""
    return f"""for _ in $(seq 1000); do
            echo $((id - 1)) >/proc/sys/kernel/ns_last_pid || exit
            setsid sh -c 'echo $$ >{fifo}; exec sleep 600' &
            read -r other <{fifo}
            [ $other = $id ] && break
            kill $other; wait $other
        done
        [ $other = $id ] || exit"""


@pytest.mark.parametrize("pending", ["0", "HUP"])
def test_a_resumed_run_spares_a_group_with_the_id_of_its_command(shared, name, folder, process_1,
                                                                 pending):
    """The reaper kills the command while run is stopped, and another program gets that id."""
    scene = f"""mkfifo {folder}/id
        "$@" & run=$!
        read -r id <{folder}/id
        kill -STOP $run
        while [ -e /proc/$id ]; do :; done
        {reuse_id(folder / "id")}
        kill -{pending} $run; kill -CONT $run; wait $run
        kill $other; wait $other; echo $?"""
    command = words(shared[1], name, f"echo $$ >{folder}/id; exec sleep 600", 3)
    with process_1("sh", "-c", scene, "sh", *command) as container:
        status = container.stdout.readline()
    if not status:
        pytest.skip("the next process id cannot be chosen here")
    assert int(status) == 128 + signal.SIGTERM


def test_the_kill_of_a_daemon_spares_a_group_with_the_id_of_the_command(shared, name, folder,
                                                                        process_1):
    """The command's group is empty during the grace period, and another program gets that id."""
    scene = f"""mkfifo {folder}/id {folder}/daemon
        "$@" & run=$!
        read -r id <{folder}/id
        while [ -e /proc/$id ]; do :; done
        sleep 0.2
        {reuse_id(folder / "daemon")}
        wait $run
        kill $other; wait $other; echo $?"""
    script = f"cd {folder}; setsid {STUBBORN} >daemon & read -r _ <daemon; echo $$ >id"
    with process_1("sh", "-c", scene, "sh", *words(shared[1], name, script)) as container:
        status = container.stdout.readline()
    if not status:
        pytest.skip("the next process id cannot be chosen here")
    assert int(status) == 128 + signal.SIGTERM


def test_run_as_process_1(shared, name, process_1):
    """Orphans do not remain as zombies, and SIGTERM reaches the command."""
    script = ("trap 'exit 9' TERM; p=$(sh -c 'true & echo $!'); "
              "while [ -e /proc/$p ]; do sleep 0.01; done; echo; while :; do sleep 0.01; done")
    with process_1(*words(shared[1], name, script)) as container:
        container.stdout.readline()
        os.kill(children(container.pid)[0], signal.SIGTERM)
        assert container.wait(clusters.WAIT_S) == 9


@pytest.mark.parametrize("command", [["watch"], ["get", "--wait", "600"], ["run", "--", "true"]])
def test_a_waiting_process_1_can_be_stopped(new_cluster, process_1, command):
    """The kernel drops signals for process 1 unless it has a handler."""
    replica = new_cluster(1).start().wait_ready()[1]
    if command[0] == "run":
        assert callsign("put", "a", 1, 1, endpoints=[replica]).returncode == DONE
    with process_1(clusters.COMMAND, command[0], "a", "--endpoint", url(replica),
                   *command[1:]) as container:
        eventually("it waits", lambda: replica.metric("callsign_watches") == 1
                   or replica.ask("GET", "/api/locks?name=a").json()["locks"])
        os.kill(children(container.pid)[0], signal.SIGTERM)
        assert container.wait(clusters.WAIT_S) in (DONE, 128 + signal.SIGTERM)
