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

static const char usage[] =
    "Usage: callsignd init --address HOST [OPTION]...\n"
    "       callsignd join INVITATION --address HOST [OPTION]...\n"
    "Prepares a replica with TLS and tokens: init the first one of a new cluster,\n"
    "join a further one. `callsign member invite` prints the invitation; instead of\n"
    "it, give a file that has it, or - for standard input. An interrupted command\n"
    "can be repeated.\n\n"
    "  --address HOST      name or IP address at which the other replicas and the\n"
    "                      clients reach this machine\n"
    "  --peer-port N       port for the other replicas (7101)\n"
    "  --http-port N       port for clients (8101)\n"
    "  --http-name NAME,...\n"
    "                      more names for the certificate, such as that of a load\n"
    "                      balancer\n"
    "  --dir DIR           for configuration and data. Default for root:\n"
    "                      /etc/callsignd and /var/lib/callsignd; for others:\n"
    "                      ~/.local/state/callsignd\n"
    "  --certificate-lifetime-s SECONDS\n"
    "                      how long certificates are valid (init: 90 days; join: as\n"
    "                      on the member that responds)\n"
    "  --from-backup FILE  init only: a backup that was saved --with-credentials; the\n"
    "                      new cluster gets its CA, tokens and names\n"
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
    CHECK(gnutls_hmac_fast(GNUTLS_MAC_SHA256, s->seed, sizeof s->seed, purpose, strlen(purpose),
                           ret) == 0);
}

/* --- The command line ---------------------------------------------------------------- */

static bool make_address(struct setup *s, const char *host, const char *port,
                         char ret_address[ADDRESS_TEXT_MAX])
{
    const bool needs_brackets = host[0] != '[' && strchr(host, ':') != NULL;
    struct address a;

    if (snprintf(ret_address, ADDRESS_TEXT_MAX, needs_brackets ? "[%s]:%s" : "%s:%s", host, port) >=
            ADDRESS_TEXT_MAX ||
        !address_parse(ret_address, &a) || a.port == 0 || address_is_wildcard(&a)) {
        return setup_fail(
            s,
            "'%.300s' with port %.20s is not an address at which others reach this machine; "
            "--peer-port and --http-port set the ports",
            host, port);
    }
    return true;
}

/* Takes the word that is an invitation, so the file may have the whole line of `member invite`. */
static bool find_invitation(struct setup *s, const char *text)
{
    static const char blanks[] = " \t\n'\"";
    const char *word = strstr(text, INVITATION_PREFIX);

    return (word != NULL &&
            (size_t)snprintf(s->text, sizeof s->text, "%.*s", (int)strcspn(word, blanks), word) <
                sizeof s->text &&
            invitation_parse(s->text, &s->invitation)) ||
           setup_fail(s, "the invitation is incomplete or damaged: copy all of the word that "
                         "`callsign member invite` has printed");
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
    fd = is_stdin ? dup(STDIN_FILENO) : open(word, O_RDONLY | O_CLOEXEC | O_NOCTTY);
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
    return fault == NULL ? find_invitation(s, text) : setup_fail(s, "%s: %s", word, fault);
}

/* Sets *ret_helps for --help. */
static bool read_options(struct setup *s, int argc, char **argv, bool *ret_helps)
{
    const char *host = NULL, *peer_port = "7101", *http_port = "8101";
    const char **const values[] = {&host,   &peer_port,   &http_port, &s->names,
                                   &s->dir, &s->lifetime, &s->backup};
    static const struct option options[] = {{"address", required_argument, NULL, 1},
                                            {"peer-port", required_argument, NULL, 2},
                                            {"http-port", required_argument, NULL, 3},
                                            {"http-name", required_argument, NULL, 4},
                                            {"dir", required_argument, NULL, 5},
                                            {"certificate-lifetime-s", required_argument, NULL, 6},
                                            {"from-backup", required_argument, NULL, 7},
                                            {"help", no_argument, NULL, 'h'},
                                            {NULL, 0, NULL, 0}};
    int code;

    opterr = 0;
    optind = 0;
    while ((code = getopt_long(argc, argv, ":h", options, NULL)) != -1) {
        if (code == 'h') {
            *ret_helps = true;
            return true;
        }
        if (code == '?' || code == ':') {
            return setup_fail(s, "%.100s %s: --help lists the options", argv[optind - 1],
                              code == '?' ? "is not an option" : "needs a value");
        }
        if (values[code - 1] == &s->names && s->names != NULL) {
            return setup_fail(s, "give --http-name once, with commas between the names");
        }
        *values[code - 1] = optarg;
    }
    if (host == NULL || argc - optind != s->joins) {
        return setup_fail(s, "it takes %s--address HOST: --help explains it",
                          s->joins ? "an invitation and " : "");
    }
    if (s->joins && s->backup != NULL) {
        return setup_fail(s,
                          "--from-backup is for init: a host that joins gets all from the cluster");
    }
    s->invitation.id = 1;
    return make_address(s, host, peer_port, s->peer) && make_address(s, host, http_port, s->http) &&
           (!s->joins || read_invitation(s, argv[optind]));
}

/* --- Checking the addresses --------------------------------------------------------- */

static bool is_loopback(const struct sockaddr_storage *at)
{
    char host[NI_MAXHOST];

    return getnameinfo((const struct sockaddr *)at, sizeof *at, host, sizeof host, NULL, 0,
                       NI_NUMERICHOST) == 0 &&
           (strncmp(host, "127.", strlen("127.")) == 0 || strcmp(host, "::1") == 0);
}

/* A mistake is found before it uses up an invitation. Debian's /etc/hosts gives the name of a
 * machine a loopback address. */
static bool can_listen(struct setup *s, const char *address)
{
    bool is_reachable = config_is_loopback(address);
    struct listen l;

    if (listen_start(&l, address, 1) != ERR_OK) {
        return setup_fail(s, "%s", l.why);
    }
    for (unsigned i = 0; i < l.count; i++) {
        is_reachable = is_reachable || !is_loopback(&l.at[i]);
        (void)close(l.fds[i]);
    }
    if (l.absent || !is_reachable) {
        return setup_fail(s,
                          l.absent ? "%s is not an address of this machine"
                                   : "%s is a loopback address on this machine (see /etc/hosts), "
                                     "which others cannot reach: give its IP address",
                          address);
    }
    return true;
}

/* --- The two commands ---------------------------------------------------------------- */

void setup_add_record(struct vault *v, struct vault_record change)
{
    CHECK(vault_set(v, &change) == ERR_OK);
}

static bool prepare_further(struct setup *s)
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
    is_done = setup_check_settings(s) && setup_write_keys(s, &vault);
    buf_fini(&value);
    vault_fini(&vault);
    return is_done;
}

static bool prepare(struct setup *s)
{
    if (!setup_open_directory(s)) {
        return false;
    }
    return s->is_prepared ||
           (setup_check_settings(s) && can_listen(s, s->peer) && can_listen(s, s->http) &&
            setup_take_seed(s) && (s->joins ? prepare_further(s) : setup_first(s)) &&
            setup_write_config(s) && setup_remove_seed(s));
}

static void report(const struct setup *s)
{
    (void)printf("Replica %" PRIu64 " of the cluster %s %s in %s. Start it:\n", s->invitation.id,
                 s->cluster, s->is_prepared ? "was already prepared" : "is prepared", s->data_dir);
    if (s->is_service) {
        (void)printf("    systemctl enable --now callsignd\n");
    } else {
        (void)printf("    callsignd --config '%s'\n", s->config_path);
    }
    if (s->joins) {
        (void)printf("It votes when it has caught up; `callsign member list` shows that.\n");
    } else if (!s->is_prepared) {
        (void)printf("%s has a profile with the admin token. To add a host:\n    callsign%s%s "
                     "member invite\n",
                     s->profile, s->is_default_profile ? "" : " --profile ",
                     s->is_default_profile ? "" : s->cluster);
    }
    if (s->advice[0] != '\0') {
        (void)printf("%s\n", s->advice);
    }
}

int setup_main(int argc, char **argv)
{
    struct setup *s = mem_zalloc(1, sizeof *s);
    int status = REPLICA_EXIT_OK;
    bool helps = false;

    (void)signal(SIGPIPE, SIG_IGN);
    s->joins = strcmp(argv[0], "join") == 0;
    s->data_fd = -1;
    s->status = REPLICA_EXIT_CONFIG;
    if (!read_options(s, argc, argv, &helps) || (!helps && !prepare(s))) {
        redact_tokens(s->why);
        (void)fprintf(stderr, "callsignd %s: %s\n", argv[0], s->why);
        status = s->status;
    } else if (helps) {
        (void)fputs(usage, stdout);
    } else {
        report(s);
    }
    if (s->data_fd >= 0) {
        (void)close(s->data_fd);
    }
    config_fini(&s->config);
    explicit_bzero(s, sizeof *s);
    free(s);
    return status;
}
