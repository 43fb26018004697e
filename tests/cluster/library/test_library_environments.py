"""If a token refuses an environment, the library and the command each name their own setting."""

import cluster as clusters
from helpers.c_programs import compile_program
from helpers.tokens import new_token

from command import DONE, USAGE, callsign, url

# Prints the messages of a lookup, a watch and an election in the default environment.
PROGRAM = r"""#include <callsign.h>
#include <stdio.h>

static bool on_event(void *data, const struct callsign_event *event)
{
    return false;
}

static void work(void *data, const struct callsign_leadership *l)
{
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = (const char *const *)argv + 1,
                                     .endpoints_count = 1,
                                     .token = argv[2]};
    struct callsign_get get = {.env_id = 1, .name = "a"};
    struct callsign_watch watch = {.env_id = 1};
    struct callsign_lead lead = {.env_id = 1, .name = "a", .ttl_ms = 60000};
    struct callsign_answer a;
    struct callsign *c;

    if (callsign_new(&config, NULL, &c)) {
        return 1;
    }
    (void)callsign_get(c, &get, &a);
    (void)puts(a.message);
    (void)callsign_watch(c, &watch, on_event, NULL, &a);
    (void)puts(a.message);
    (void)callsign_lead(c, &lead, work, NULL, &a);
    (void)puts(a.message);
    callsign_free(c);
    return 0;
}
"""


def test_a_refusal_names_the_setting_of_its_client(new_cluster, folder):
    token = new_token(folder / "tokens", "team", "write", "env=7,8", "own-leases")
    (folder / "token").write_text(token)
    replica = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    replica.wait_ready()
    access = ["--token-file", folder / "token", "--endpoint", url(replica)]
    assert callsign(*access, "run", "a", "--env", "7", "--", "true").returncode == DONE

    messages = clusters.run(compile_program(folder, PROGRAM), url(replica), token).stdout
    assert messages.count("bound to (7, 8): choose one with env_id\n") == 3, messages

    for words in ["get", "a"], ["watch"], ["run", "a", "--", "true"]:
        done = callsign(*access, *words)
        assert done.returncode == USAGE
        assert "bound to (7, 8): choose one with --env" in done.stderr
        assert "env_id" not in done.stderr
