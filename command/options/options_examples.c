/* The examples of `callsign help COMMAND`. tests/cluster/command/test_command_help.py runs them
 * in this order, in one shell. */
#include "command/options/options.h"

const char *const options_examples[OPTIONS_COMMANDS_N] = {
    [OPTIONS_PUT] = "  callsign put worker/1 3 42 --if-absent\n",
    [OPTIONS_GET] = ("  callsign get worker/1\n"
                     "  callsign get worker/1 --wait 10 --json\n"),
    [OPTIONS_REMOVE] = "  callsign remove worker/1 --if-owner 3:42\n",
    [OPTIONS_LIST] = "  callsign list worker/\n",
    [OPTIONS_BATCH] =
        "  printf '%s\\n' 'put worker/2 3 43' 'value set owner worker/2' | callsign batch\n",
    [OPTIONS_WATCH] = "  callsign watch --prefix worker/ --json\n",
    [OPTIONS_HISTORY] = ("  callsign history worker/1\n"
                         "  callsign history scheduler --changes\n"
                         "  callsign history owner --values\n"),
    [OPTIONS_CLAIM] = "  claim=$(callsign claim take worker/3 3 | cut -f 2)\n",
    [OPTIONS_CLAIM_CONFIRM] = "  callsign claim confirm \"$claim\" 44\n",
    [OPTIONS_RUN_JOB] = ("  callsign run report --wait 0 -- date -u\n"
                         "  callsign run import --env 7 -- callsign value set offset 100\n"),
    [OPTIONS_PS] = ("  callsign ps\n"
                    "  callsign ps --host host-a --json\n"),
    [OPTIONS_MOVE] = ("  callsign move --from host-a --dry-run\n"
                      "  callsign move --from host-a --wait 10m\n"),
    [OPTIONS_DRAIN] = ("  callsign drain host-a --dry-run\n"
                       "  callsign drain host-a --reason kernel --for 30m --when-safe --wait 1h\n"),
    [OPTIONS_UNDRAIN] = "  callsign undrain host-a --reason kernel\n",
    [OPTIONS_PAUSE] = "  callsign pause report --reason 'database migration'\n",
    [OPTIONS_RESUME] = "  callsign resume report\n",
    [OPTIONS_FORGET] = "  callsign forget report\n",
    [OPTIONS_VALUE_GET] = "  callsign value get owner\n",
    [OPTIONS_VALUE_SET] = ("  callsign value set shard/7 offset=100\n"
                           "  date | callsign value set todo/1 -\n"),
    [OPTIONS_VALUE_REMOVE] = "  callsign value remove --prefix todo/\n",
    [OPTIONS_VALUE_LIST] = "  callsign value list shard/ --json\n",
    [OPTIONS_VALUE_EXPORT] = "  callsign value export shard/ shards.jsonl\n",
    [OPTIONS_VALUE_IMPORT] = "  callsign value import shards.jsonl --env 7\n",
    [OPTIONS_GROUP_JOIN] = "  callsign group join web 3 45\n",
    [OPTIONS_GROUP_LEAVE] = "  callsign group leave web 3 45\n",
    [OPTIONS_GROUP_LIST] = "  callsign group list web\n",
    [OPTIONS_NODE_UP] = "  callsign node up 4 --ttl 60 --address 10.0.0.4:9000\n",
    [OPTIONS_NODE_DOWN] = "  callsign node down 4\n",
    [OPTIONS_NODE_SWEEP] = "  callsign node sweep shop\n",
    [OPTIONS_SERVICE_LIST] = "  callsign service list web\n",
    [OPTIONS_ENV_LIST] = "  callsign env list\n",
    [OPTIONS_ENV_REMOVE] = "  callsign env remove 7\n",
    [OPTIONS_MEMBER_LIST] = "  callsign member list\n",
    [OPTIONS_MEMBER_INVITE] = "  callsign member invite --expires 30m\n",
    [OPTIONS_INVITATION_LIST] = "  callsign invitation list\n",
    [OPTIONS_TOKEN_CREATE] = "  callsign token create shop write env=7 --expires 90d\n",
    [OPTIONS_TOKEN_REVOKE] = "  callsign token revoke shop\n",
    [OPTIONS_CA_STATUS] = "  callsign ca status\n",
    [OPTIONS_SNAPSHOT_SAVE] = "  callsign snapshot save registry.backup\n",
    [OPTIONS_SNAPSHOT_RESTORE] = "  callsign snapshot restore registry.backup --replace\n",
    [OPTIONS_SNAPSHOT_INSPECT] = "  callsign snapshot inspect registry.backup\n",
    [OPTIONS_STATUS] = "  callsign status --json\n",
    [OPTIONS_HEALTH] = "  callsign health --timeout 10\n",
    [OPTIONS_TOP] = "  callsign top\n",
    [OPTIONS_VERSION_COMMAND] = "  callsign version\n",
    [OPTIONS_HELP_COMMAND] = "  callsign help value export\n",
};
