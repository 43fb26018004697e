#include "setup/setup.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <gnutls/crypto.h>
#include <inttypes.h>
#include <netdb.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/listen.h"
#include "base/mem.h"
#include "base/plaintext.h"
#include "base/redact.h"
#include "daemon/replica.h"
#include "setup/setup_internal.h"

/* `join` warns if the clocks differ by more than this, which a slow response cannot explain. */
enum { CLOCK_TOLERANCE_S = 60 };

static const char usage[] =
    "Usage: callsignd init --address HOST [OPTION]...\n"
    "       callsignd join INVITATION --address HOST [OPTION]...\n"
    "Prepares a replica with TLS and tokens. Use init for the first replica of a new\n"
    "cluster, and join for each further one. INVITATION is the word that\n"
    "`callsign member invite` prints, a file that contains it, or - for standard\n"
    "input. Both can be repeated: on a member, they apply --http-name and\n"
    "--certificate-lifetime-s, refuse other changes, and say what was changed.\n\n"
    "  --address HOST      name or IP address at which the other replicas and the\n"
    "                      clients reach this machine\n"
    "  --peer-port N       port for the other replicas (7101)\n"
    "  --http-port N       port for clients (8101)\n"
    "  --listen HOST       behind NAT or in a container: the address on which the\n"
    "                      replica listens, such as 0.0.0.0 (that of --address)\n"
    "  --listen-peer-port N, --listen-http-port N\n"
    "                      the ports on which it listens (those above)\n"
    "  --http-name NAME,...\n"
    "                      more names for the certificate, such as that of a load\n"
    "                      balancer\n"
    "  --dir DIR           for configuration and data. Default for root:\n"
    "                      /etc/callsignd and /var/lib/callsignd; for others:\n"
    "                      ~/.local/state/callsignd\n"
    "  --certificate-lifetime-s SECONDS\n"
    "                      how long certificates are valid (init: 90 days; join: as\n"
    "                      on the member that responds)\n"
    "  --hosts HOST[:HTTP_PORT],...\n"
    "                      init only: the hosts of the cluster; no new cluster is\n"
    "                      made if one of them runs a replica or cannot be reached\n"
    "  --from-backup FILE  init only: a backup that was saved --with-credentials, or\n"
    "                      - for standard input; the new cluster gets its CA and\n"
    "                      tokens, and waits for `callsign snapshot restore`\n"
    "Exit status: 0 prepared; 2 refused; 3 failed, and a retry may help.\n";

bool setup_fail(struct setup *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(s->why, sizeof s->why, format, args);
    va_end(args);
    return false;
}

void setup_derive(const struct setup *s, const char *purpose, uint8_t ret[SETUP_SEED_BYTES])
{
    const int rv =
        gnutls_hmac_fast(GNUTLS_MAC_SHA256, s->seed, sizeof s->seed, purpose, strlen(purpose), ret);

    CHECK(rv == 0);
}

/* --- The command line ---------------------------------------------------------------- */

/* A host and its ports, as given on the command line. */
struct setup_place {
    const char *host, *peer_port, *http_port;
};

/* Writes HOST:PORT. Returns false if that is not a valid address with a port. */
static bool make_address(const char *host, const char *port, char ret_address[ADDRESS_TEXT_MAX])
{
    const bool needs_brackets = host[0] != '[' && strchr(host, ':') != NULL;
    const int len =
        snprintf(ret_address, ADDRESS_TEXT_MAX, needs_brackets ? "[%s]:%s" : "%s:%s", host, port);
    struct address a;

    return len < ADDRESS_TEXT_MAX && address_parse(ret_address, &a) && a.port != 0;
}

static bool make_advertised(struct setup *s, const char *host, const char *port,
                            char ret_address[ADDRESS_TEXT_MAX])
{
    if (make_address(host, port, ret_address) && !config_is_wildcard(ret_address)) {
        return true;
    }
    return setup_fail(
        s,
        "'%.300s' with port %.20s is not an address at which others reach this machine; "
        "--peer-port and --http-port set the ports, and --listen takes 0.0.0.0",
        host, port);
}

static bool make_listening(struct setup *s, const char *host, const char *port,
                           char ret_address[ADDRESS_TEXT_MAX])
{
    if (make_address(host, port, ret_address)) {
        return true;
    }
    return setup_fail(s,
                      "'%.300s' with port %.20s is not an address to listen on; "
                      "--listen-peer-port and --listen-http-port set the ports",
                      host, port);
}

/* Sets the advertised addresses from `outer`, and the listening addresses from `inner`. Missing
 * fields of `inner` default to those of `outer`. */
static bool make_addresses(struct setup *s, const struct setup_place *outer,
                           struct setup_place inner)
{
    s->has_listen_host = inner.host != NULL;
    s->has_listen_port = inner.peer_port != NULL || inner.http_port != NULL;
    if (inner.host == NULL) {
        inner.host = outer->host;
    }
    if (inner.peer_port == NULL) {
        inner.peer_port = outer->peer_port;
    }
    if (inner.http_port == NULL) {
        inner.http_port = outer->http_port;
    }
    if (!make_advertised(s, outer->host, outer->peer_port, s->peer)) {
        return false;
    }
    if (!make_advertised(s, outer->host, outer->http_port, s->http)) {
        return false;
    }
    if (strcmp(s->peer, s->http) == 0) {
        return setup_fail(s, "--peer-port and --http-port must differ");
    }
    if (!make_listening(s, inner.host, inner.peer_port, s->listen_peer)) {
        return false;
    }
    return make_listening(s, inner.host, inner.http_port, s->listen_http);
}

/* Adds an item of --hosts, unless it is this host. */
static bool add_other_host(struct setup *s, const char *host, const char *port)
{
    char address[ADDRESS_TEXT_MAX];
    struct address a;

    if (address_parse(host, &a) && a.port != 0) {
        (void)snprintf(address, sizeof address, "%s", host);
    } else if (!make_address(host, port, address)) {
        return setup_fail(s, "--hosts: '%.300s' must be HOST or HOST:PORT", host);
    }
    if (strcmp(address, s->http) == 0) {
        return true;
    }
    if (s->others_count == CONFIG_MEMBERS_MAX) {
        return setup_fail(s, "--hosts takes at most %d other hosts", CONFIG_MEMBERS_MAX);
    }
    memcpy(s->others[s->others_count], address, sizeof address);
    s->others_count++;
    return true;
}

static bool read_hosts(struct setup *s, const char *hosts, const char *port)
{
    char *list = mem_string(hosts), *rest = list;
    bool is_valid = true;

    while (is_valid && rest != NULL) {
        const char *host = strsep(&rest, ",");

        is_valid = add_other_host(s, host, port);
    }
    free(list);
    return is_valid;
}

/* Searches `text` for the invitation, so a file may contain the whole output of `member invite`. */
static bool find_invitation(struct setup *s, const char *text)
{
    static const char blanks[] = " \t\n'\"";
    const char *word = strstr(text, INVITATION_PREFIX);

    if (word != NULL) {
        const int len = snprintf(s->text, sizeof s->text, "%.*s", (int)strcspn(word, blanks), word);
        const bool fits = (size_t)len < sizeof s->text;

        if (fits && invitation_parse(s->text, &s->invitation)) {
            return true;
        }
    }
    return setup_fail(s, "the invitation is incomplete or damaged: copy the whole word that "
                         "`callsign member invite` printed");
}

static bool read_invitation(struct setup *s, const char *word)
{
    const bool is_stdin = strcmp(word, "-") == 0;
    char text[4 * INVITATION_TEXT_MAX];
    const char *fault;
    ssize_t got = -1;
    size_t len;
    int fd;

    if (strncmp(word, INVITATION_PREFIX, strlen(INVITATION_PREFIX)) == 0 &&
        access(word, F_OK) != 0) {
        return find_invitation(s, word);
    }
    if (is_stdin) {
        fd = dup(STDIN_FILENO);
    } else {
        fd = open(word, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    }
    if (fd >= 0) {
        got = file_read_up_to(fd, text, sizeof text - 1);
        (void)close(fd);
    }
    if (got < 0) {
        return setup_fail(s, "'%.40s' is neither an invitation nor a file with one: %s", word,
                          strerror(errno));
    }
    len = (size_t)got;
    text[len] = '\0';
    fault = plaintext_clean(text, &len);
    if (fault != NULL) {
        return setup_fail(s, "%s: %s", word, fault);
    }
    return find_invitation(s, text);
}

/* The numbers count from 1 through `values` in read_options(). */
static const struct option options[] = {{"address", required_argument, NULL, 1},
                                        {"peer-port", required_argument, NULL, 2},
                                        {"http-port", required_argument, NULL, 3},
                                        {"http-name", required_argument, NULL, 4},
                                        {"dir", required_argument, NULL, 5},
                                        {"certificate-lifetime-s", required_argument, NULL, 6},
                                        {"from-backup", required_argument, NULL, 7},
                                        {"listen", required_argument, NULL, 8},
                                        {"listen-peer-port", required_argument, NULL, 9},
                                        {"listen-http-port", required_argument, NULL, 10},
                                        {"hosts", required_argument, NULL, 11},
                                        {"help", no_argument, NULL, 'h'},
                                        {NULL, 0, NULL, 0}};

/* Parses the command line into `s`. Sets *ret_helps if --help is given. */
static bool read_options(struct setup *s, int argc, char **argv, bool *ret_helps)
{
    struct setup_place outer = {NULL, "7101", "8101"}, inner = {NULL, NULL, NULL};
    const char *hosts = NULL;
    const char **const values[] = {
        &outer.host, &outer.peer_port, &outer.http_port, &s->names,        &s->dir, &s->lifetime,
        &s->backup,  &inner.host,      &inner.peer_port, &inner.http_port, &hosts};
    const int operands = s->joins ? 1 : 0;

    opterr = 0;
    optind = 0;
    for (;;) {
        const int code = getopt_long(argc, argv, ":h", options, NULL);

        if (code == -1) {
            break;
        }
        if (code == 'h') {
            *ret_helps = true;
            return true;
        }
        if (code == '?') {
            return setup_fail(s, "%.100s is not an option: --help lists the options",
                              argv[optind - 1]);
        }
        if (code == ':') {
            return setup_fail(s, "%.100s needs a value: --help lists the options",
                              argv[optind - 1]);
        }
        if (values[code - 1] == &s->names && s->names != NULL) {
            return setup_fail(s, "give --http-name once, with commas between the names");
        }
        if (values[code - 1] == &hosts && (hosts != NULL || s->joins)) {
            return setup_fail(s, "--hosts is for init: give it once, with commas between hosts");
        }
        *values[code - 1] = optarg;
    }
    if (outer.host == NULL || argc - optind != operands) {
        return setup_fail(s, "this command takes %s--address HOST: see --help",
                          s->joins ? "an invitation and " : "");
    }
    if (s->joins && s->backup != NULL) {
        return setup_fail(
            s, "--from-backup is for init: a joining host gets its data from the cluster");
    }
    s->invitation.id = 1;
    if (!make_addresses(s, &outer, inner)) {
        return false;
    }
    if (hosts != NULL) {
        return read_hosts(s, hosts, outer.http_port);
    }
    if (!s->joins) {
        return true;
    }
    return read_invitation(s, argv[optind]);
}

/* --- Checking the addresses --------------------------------------------------------- */

static bool is_loopback(const struct sockaddr_storage *at)
{
    struct address a = {.v6 = at->ss_family == AF_INET6};

    if (getnameinfo((const struct sockaddr *)at, sizeof *at, a.host, sizeof a.host, NULL, 0,
                    NI_NUMERICHOST) != 0) {
        return false;
    }
    return address_is_loopback(&a);
}

/* Tries the address now, so that a mistake does not use up an invitation. A name that resolves
 * only to loopback addresses is refused, because Debian's /etc/hosts maps the machine's name to
 * one. With --listen it is accepted, because a proxy or tunnel may forward to it. */
static bool can_listen(struct setup *s, const char *address)
{
    bool is_reachable = s->has_listen_host || config_is_loopback(address);
    struct listen l;

    if (listen_start(&l, address, 1) != ERR_OK) {
        return setup_fail(s, "%s", l.why);
    }
    for (unsigned i = 0; i < l.count; i++) {
        is_reachable = is_reachable || !is_loopback(&l.at[i]);
        (void)close(l.fds[i]);
    }
    if (l.absent) {
        return setup_fail(s,
                          "%s is not an address of this machine; behind NAT or in a container, "
                          "give --listen a local address or 0.0.0.0",
                          address);
    }
    if (!is_reachable) {
        return setup_fail(s,
                          "%s is a loopback address on this machine (see /etc/hosts), which others "
                          "cannot reach: give its IP address",
                          address);
    }
    return true;
}

/* --- The two commands ---------------------------------------------------------------- */

void setup_add_record(struct vault *v, struct vault_record change)
{
    const enum err err = vault_set(v, &change);

    CHECK(err == ERR_OK);
}

static bool join_cluster(struct setup *s)
{
    struct vault vault = {.version = 0};
    struct buf value;
    bool is_done;

    if (!setup_join(s)) {
        return false;
    }
    if (!ca_get_cluster(&s->welcome.ca, s->cluster)) {
        return setup_fail(s, "the member has sent a damaged CA");
    }
    buf_init(&value, VAULT_VALUE_MAX);
    setup_add_record(&vault, ca_change(&s->welcome.ca, &value));
    is_done = setup_check_settings(s);
    if (is_done) {
        is_done = setup_write_keys(s, &vault);
    }
    buf_fini(&value);
    vault_fini(&vault);
    return is_done;
}

/* Runs all local checks. They come first, because a join adds a member to the cluster. */
static bool check_machine(struct setup *s)
{
    if (!setup_check_existing(s)) {
        return false;
    }
    if (!setup_check_settings(s)) {
        return false;
    }
    if (!can_listen(s, s->listen_peer) || !can_listen(s, s->listen_http)) {
        return false;
    }
    return setup_check_writable(s);
}

static bool prepare(struct setup *s)
{
    bool has_keys;

    if (!setup_open_directory(s)) {
        return false;
    }
    if (s->is_prepared) {
        return setup_repeat(s);
    }
    if (!s->joins && !setup_check_bootstrap(s)) {
        return false;
    }
    if (!check_machine(s)) {
        return false;
    }
    if (!setup_take_seed(s)) {
        return false;
    }
    if (s->joins) {
        has_keys = join_cluster(s);
    } else {
        has_keys = setup_first(s);
    }
    if (!has_keys) {
        return false;
    }
    if (!setup_write_config(s)) {
        return false;
    }
    return setup_remove_seed(s);
}

/* Says how to complete or undo a join that has failed. */
static void explain_membership(const struct setup *s)
{
    const uint64_t id = s->invitation.id;

    switch (s->membership) {
    case SETUP_NOT_ADDED:
        return;
    case SETUP_PERHAPS_ADDED:
        (void)fprintf(stderr,
                      "An attempt may have added this host: then `callsign member list` shows "
                      "replica %" PRIu64 " at %s.\n",
                      id, s->peer);
        break;
    case SETUP_ADDED:
        (void)fprintf(
            stderr,
            "The cluster has added this host as replica %" PRIu64 ", which does not vote.\n", id);
        break;
    }
    (void)fprintf(stderr,
                  "To finish, remove the cause, keep %s, and repeat the command.\n"
                  "To give up, or to use a new invitation, empty that directory; if this host was "
                  "added, also run:\n"
                  "    callsign member remove %" PRIu64 "\n",
                  s->data_dir, id);
}

static void warn_of_clock(const struct setup *s)
{
    const int64_t apart_s = imaxabs(s->clock_ahead_s);

    if (apart_s <= CLOCK_TOLERANCE_S) {
        return;
    }
    (void)fprintf(stderr,
                  "callsignd join: warning: the clock of this machine is %" PRId64
                  " s %s that of the member that responded. "
                  "Correct the wrong clock before you start the replica: invitations, tokens "
                  "and certificates expire by these clocks.\n",
                  apart_s, s->clock_ahead_s > 0 ? "ahead of" : "behind");
}

static void print_start(const struct setup *s, const char *verb)
{
    if (s->is_service) {
        (void)printf("    systemctl %s callsignd\n", verb);
    } else {
        (void)printf("    callsignd --config '%s'\n", s->config_path);
    }
}

/* Scripts look for "Nothing was changed" and "Changed:". */
static void report_repeated(const struct setup *s)
{
    (void)printf("Replica %" PRIu64 " of the cluster %s was already prepared in %s.\n",
                 s->existing.id, s->cluster, s->data_dir);
    if (s->names == NULL && s->lifetime == NULL) {
        (void)printf("Nothing was changed. If it does not run, start it:\n");
        print_start(s, "enable --now");
        return;
    }
    if (s->names != NULL) {
        (void)printf("Changed: http-name = %s\n", s->names);
    }
    if (s->lifetime != NULL) {
        (void)printf("Changed: certificate-lifetime-s = %s\n", s->lifetime);
    }
    (void)printf("Restart it, so that this takes effect:\n");
    print_start(s, "restart");
}

static void report(const struct setup *s)
{
    (void)printf("Replica %" PRIu64 " of the cluster %s is prepared in %s. Start it:\n",
                 s->invitation.id, s->cluster, s->data_dir);
    print_start(s, "enable --now");
    if (s->joins) {
        (void)printf("It votes when it has caught up; `callsign member list` shows that.\n");
    } else if (s->backup != NULL) {
        (void)printf("%s has a profile with a new admin token.\n", s->profile);
    } else {
        (void)printf("%s has a profile with the admin token. To add a host:\n", s->profile);
        if (s->is_default_profile) {
            (void)printf("    callsign member invite\n");
        } else {
            (void)printf("    callsign --profile %s member invite\n", s->cluster);
        }
    }
    if (s->advice[0] != '\0') {
        (void)printf("%s\n", s->advice);
    }
}

int setup_main(int argc, char **argv)
{
    struct setup *s = mem_zalloc(1, sizeof *s);
    int status = REPLICA_EXIT_OK;
    bool helps = false, is_done;

    (void)signal(SIGPIPE, SIG_IGN);
    s->joins = strcmp(argv[0], "join") == 0;
    s->data_fd = -1;
    s->status = REPLICA_EXIT_CONFIG;
    is_done = read_options(s, argc, argv, &helps);
    if (is_done && !helps) {
        is_done = prepare(s);
    }
    if (!is_done) {
        redact_tokens(s->why);
        (void)fprintf(stderr, "callsignd %s: %s\n", argv[0], s->why);
        explain_membership(s);
        status = s->status;
    } else if (helps) {
        (void)fputs(usage, stdout);
    } else if (s->is_prepared) {
        report_repeated(s);
    } else {
        report(s);
    }
    warn_of_clock(s);
    if (!is_done && s->has_made_directory) {
        (void)rmdir(s->data_dir); /* fails unless it is empty */
    }
    if (s->data_fd >= 0) {
        (void)close(s->data_fd);
    }
    config_fini(&s->existing);
    config_fini(&s->config);
    explicit_bzero(s, sizeof *s);
    free(s);
    return status;
}
