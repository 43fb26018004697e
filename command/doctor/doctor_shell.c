/*
 * Writes the commands of findings, so that they can be pasted into a shell.
 *
 * Commands for the machine of a replica are those of docs/operations/: the replica is the service
 * callsignd of the Debian package, with its files in /etc/callsignd and /var/lib/callsignd, and is
 * reached with ssh as root, or with sudo on a loopback address. Replicas that deploy/local-cluster
 * started from the current folder are known by their ports, and get commands of that program.
 * Pods get commands of kubectl (doctor_pod.c). In a container of deploy/container/compose.yaml, its
 * replicas get commands of Compose, for the directory of that file.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/decimal.h"
#include "client/c/net/loopback.h"
#include "command/doctor/doctor.h"

/* The commands of each job. "@" stands for the directory of a local cluster, and "#" for the id of
 * the replica. */
static const struct {
    const char *service, *local;
} jobs[DOCTOR_JOBS_N] = {
    [DOCTOR_START] = {"systemctl restart callsignd || journalctl -u callsignd -n 5 --no-pager",
                      "deploy/local-cluster restart # --dir @"},
    [DOCTOR_AFRESH] = {"systemctl stop callsignd && mv --backup=t -T /var/lib/callsignd "
                       "/var/lib/callsignd.old && systemctl start callsignd",
                       "deploy/local-cluster kill # --dir @; mv --backup=t -T @/replica-# "
                       "@/replica-#.old && deploy/local-cluster restart # --dir @"},
    [DOCTOR_RELOAD] = {"systemctl reload callsignd", "kill -HUP \"$(cat @/replica-#.pid)\""},
    [DOCTOR_LOG] = {"journalctl -u callsignd -n 20 --no-pager", "tail -n 20 @/replica-#.log"},
    [DOCTOR_INSPECT] = {"callsignd inspect /var/lib/callsignd", "callsignd inspect @/replica-#"},
    [DOCTOR_SPACE] = {"df -h /var/lib/callsignd", "df -h @/replica-#"},
    [DOCTOR_NAMES] = {"openssl x509 -in /etc/callsignd/http.crt -noout -ext subjectAltName",
                      "openssl x509 -in @/certs/http.crt -noout -ext subjectAltName"},
    [DOCTOR_CA] = {"find /etc/callsignd /var/lib/callsignd -maxdepth 1 -name ca.crt -exec cat {} +",
                   "cat @/certs/ca.crt"},
    [DOCTOR_TOKEN] = {"callsignd token new /etc/callsignd/tokens doctor read && "
                      "systemctl reload callsignd",
                      "cat @/admin.token"},
    [DOCTOR_TOKENS] = {"cat /etc/callsignd/tokens", "cat @/tokens"},
    [DOCTOR_TAKE_TOKENS] = {"cat >/etc/callsignd/tokens && systemctl reload callsignd",
                            "kill -HUP \"$(cat @/replica-#.pid)\""}, /* the token file is shared */
    [DOCTOR_LOAD] = {"grep . /proc/loadavg /proc/pressure/*",
                     "grep . /proc/loadavg /proc/pressure/*"},
    [DOCTOR_CLIENTS] = {"ss -Htn state established", "ss -Htn state established"},
    [DOCTOR_LISTENERS] = {"ss -Hltnp", "ss -Hltnp"},
    [DOCTOR_CLOCK] = {"date -u", "date -u"},
    [DOCTOR_MANAGED_NAMES] =
        {"openssl x509 -in /var/lib/callsignd/replica.pem -noout -ext subjectAltName",
         "openssl x509 -in @/replica-#/replica.pem -noout -ext subjectAltName"},
    [DOCTOR_MANAGED_TOKENS] = {"cat /var/lib/callsignd/tokens", "cat @/replica-#/tokens"},
};

#define COMPOSE_EXEC "docker compose exec -T callsign-# "
#define COMPOSE_STOP "docker compose stop callsign-# && "
#define COMPOSE_UP   "docker compose up --detach callsign-#"
#define COMPOSE_NAMES                                                                              \
    COMPOSE_EXEC "cat /etc/callsignd/http.crt | openssl x509 -noout -ext subjectAltName"

/* The same jobs under Compose. Its replicas are not managed, and share one directory of secrets. */
static const char *const compose_jobs[DOCTOR_JOBS_N] = {
    [DOCTOR_START] = "docker compose logs --tail 5 callsign-# && " COMPOSE_STOP COMPOSE_UP,
    /* The data directory is a mount point, so its files are moved into a subdirectory. */
    [DOCTOR_AFRESH] = COMPOSE_STOP "docker compose run --rm --no-deps --entrypoint sh callsign-# "
                                   "-c 'cd /var/lib/callsignd && old=$(mktemp -d old.XXXX) && "
                                   "find . -mindepth 1 -maxdepth 1 ! -name \"old.*\" "
                                   "-exec mv -t $old {} +' && " COMPOSE_UP,
    [DOCTOR_RELOAD] = "docker compose run --rm setup", /* the replicas then follow the files */
    [DOCTOR_LOG] = "docker compose logs --tail 20 callsign-#",
    [DOCTOR_INSPECT] = "docker compose run --rm --no-deps --entrypoint callsignd callsign-# "
                       "inspect /var/lib/callsignd",
    [DOCTOR_SPACE] = COMPOSE_EXEC "df -h /var/lib/callsignd",
    [DOCTOR_NAMES] = COMPOSE_NAMES,
    [DOCTOR_CA] = COMPOSE_EXEC "cat /etc/callsignd/ca.crt",
    [DOCTOR_TOKEN] = COMPOSE_EXEC "cat /etc/callsignd/health.token",
    [DOCTOR_TOKENS] = COMPOSE_EXEC "cat /etc/callsignd/tokens",
    [DOCTOR_TAKE_TOKENS] = COMPOSE_EXEC "cmp - /etc/callsignd/tokens",
    [DOCTOR_LOAD] = "grep . /proc/loadavg /proc/pressure/*",
    [DOCTOR_CLIENTS] = COMPOSE_EXEC "cat /proc/net/tcp /proc/net/tcp6",
    [DOCTOR_LISTENERS] = "docker compose ps",
    [DOCTOR_CLOCK] = "date -u",
    [DOCTOR_MANAGED_NAMES] = COMPOSE_NAMES,
    [DOCTOR_MANAGED_TOKENS] = COMPOSE_EXEC "cat /etc/callsignd/tokens",
};

/* --- Text --------------------------------------------------------------------------- */

static void add_args(char text[DOCTOR_TEXT_MAX], const char *format, va_list args)
{
    size_t len = strlen(text);

    (void)vsnprintf(text + len, DOCTOR_TEXT_MAX - len, format, args);
}

void doctor_say(char ret_text[DOCTOR_TEXT_MAX], const char *format, ...)
{
    va_list args;

    ret_text[0] = '\0';
    va_start(args, format);
    add_args(ret_text, format, args);
    va_end(args);
}

void doctor_add(char text[DOCTOR_TEXT_MAX], const char *format, ...)
{
    va_list args;

    va_start(args, format);
    add_args(text, format, args);
    va_end(args);
}

void doctor_add_word(char text[DOCTOR_TEXT_MAX], const char *word)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
                                "-_./:@%+=,";

    if (word[0] != '\0' && word[strspn(word, plain)] == '\0') {
        doctor_add(text, "%s", word);
        return;
    }
    doctor_add(text, "'");
    for (; *word != '\0'; word++) {
        if (*word == '\'') {
            doctor_add(text, "'\\''");
        } else {
            doctor_add(text, "%c", *word);
        }
    }
    doctor_add(text, "'");
}

static void add_option(char text[DOCTOR_TEXT_MAX], const char *name, const char *value)
{
    if (value != NULL) {
        doctor_add(text, " --%s ", name);
        doctor_add_word(text, value);
    }
}

static void begin_command(char command[DOCTOR_TEXT_MAX])
{
    size_t len = strlen(command);

    if (len > 0 && command[len - 1] != ' ') {
        doctor_add(command, " && ");
    }
}

/* --- Clusters of deploy/local-cluster ------------------------------------------------- */

/* Reads a line "NAME=NUMBER" of cluster.conf. */
static void read_line(const char *line, struct doctor_local *local)
{
    const struct {
        const char *name;
        uint64_t *value;
    } rows[] = {{"base_http=", &local->base_http},
                {"base_peer=", &local->base_peer},
                {"replicas=", &local->replicas}};

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        size_t n = strlen(rows[i].name);

        if (strncmp(line, rows[i].name, n) == 0) {
            (void)decimal_parse(line + n, strcspn(line + n, "\n"), rows[i].value);
        }
    }
}

static void find_locals(struct doctor *d)
{
    static const char *const folders[DOCTOR_LOCALS_MAX] = {"callsign-local",
                                                           "callsign-local-secure"};

    for (unsigned i = 0; i < DOCTOR_LOCALS_MAX && access("deploy/local-cluster", X_OK) == 0; i++) {
        struct doctor_local *local = &d->locals[d->locals_count];
        char line[256];
        FILE *file;

        (void)snprintf(line, sizeof(line), "%s/cluster.conf", folders[i]);
        file = fopen(line, "re");
        if (file == NULL) {
            continue;
        }
        *local = (struct doctor_local){.folder = folders[i]};
        while (fgets(line, sizeof(line), file) != NULL) {
            read_line(line, local);
        }
        (void)fclose(file);
        d->locals_count++;
    }
}

void doctor_look_around(struct doctor *d)
{
    /* The script's path in the source tree, in the package, and after `make install`. */
    static const char *const certifiers[] = {"deploy/make-certificates",
                                             "/usr/share/callsignd/make-certificates",
                                             "/usr/local/share/callsignd/make-certificates"};

    find_locals(d);
    doctor_find_own_pod(d);
    d->is_in_compose =
        access("/.dockerenv", F_OK) == 0 && access("/etc/callsignd/health.token", F_OK) == 0;
    d->sudo = geteuid() != 0;
    for (size_t i = 0; i < sizeof(certifiers) / sizeof(certifiers[0]); i++) {
        if (d->certifier == NULL && access(certifiers[i], X_OK) == 0) {
            d->certifier = certifiers[i];
        }
    }
}

static bool is_loopback(const char *address)
{
    char url[DOCTOR_URL_MAX];

    (void)snprintf(url, sizeof(url), "%s%s", strstr(address, "://") != NULL ? "" : "http://",
                   address);
    return loopback_judge_url(url) == LOOPBACK_YES;
}

/* Returns the local cluster that has a replica at `address`, or NULL. */
static const struct doctor_local *find_local(const struct doctor *d, const char *address,
                                             uint64_t *ret_id)
{
    const char *colon = strrchr(address, ':');
    uint64_t port = 0;

    if (colon == NULL || !decimal_parse(colon + 1, strlen(colon + 1), &port) ||
        !is_loopback(address)) {
        return NULL;
    }
    for (unsigned i = 0; i < d->locals_count; i++) {
        const struct doctor_local *l = &d->locals[i];

        /* For a port below the base, the unsigned difference is too large to match. */
        if (port - l->base_http < l->replicas) {
            *ret_id = port - l->base_http + 1;
            return l;
        }
        if (port - l->base_peer < l->replicas) {
            *ret_id = port - l->base_peer + 1;
            return l;
        }
    }
    return NULL;
}

uint64_t doctor_find_compose_id(const struct doctor *d, const char *address)
{
    static const char prefix[] = "callsign-";
    const char *host;
    uint64_t id = 0;

    if (!d->is_in_compose) {
        return 0;
    }
    host = doctor_host(address);
    if (strncmp(host, prefix, strlen(prefix)) != 0) {
        return 0;
    }
    host += strlen(prefix);
    return decimal_parse(host, strlen(host), &id) ? id : 0;
}

/* --- Commands ------------------------------------------------------------------------- */

static void add_local(char command[DOCTOR_TEXT_MAX], const char *job, const char *folder,
                      uint64_t id)
{
    for (; *job != '\0'; job++) {
        if (*job == '@') {
            doctor_add(command, "%s", folder);
        } else if (*job == '#') {
            doctor_add(command, "%" PRIu64, id);
        } else {
            doctor_add(command, "%c", *job);
        }
    }
}

/* Adds a command that runs `script` as root on the machine at `address`. `grouped` is true if a
 * redirection or pipe must apply to the whole script. */
static void add_script(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *script,
                       const char *address, bool grouped)
{
    if (!is_loopback(address)) {
        const char *host = doctor_host(address);
        char login[DOCTOR_URL_MAX + 8];

        if (host[0] == '[') {
            host++; /* ssh takes an IPv6 address without brackets */
        }
        (void)snprintf(login, sizeof(login), "root@%.*s", (int)strcspn(host, "]"), host);
        doctor_add(command, "ssh ");
        doctor_add_word(command, login);
        doctor_add(command, " ");
        doctor_add_word(command, script);
    } else if (d->sudo) {
        doctor_add(command, "sudo sh -c ");
        doctor_add_word(command, script);
    } else if (grouped) {
        doctor_add(command, "{ %s; }", script);
    } else {
        doctor_add(command, "%s", script);
    }
}

void doctor_add_job(const struct doctor *d, char command[DOCTOR_TEXT_MAX], enum doctor_job job,
                    const char *address)
{
    uint64_t id = 0;
    const struct doctor_local *local = find_local(d, address, &id);
    const uint64_t compose_id = doctor_find_compose_id(d, address);

    begin_command(command);
    if (doctor_add_pod_job(d, command, job, address)) {
        return;
    }
    if (compose_id != 0) {
        add_local(command, compose_jobs[job], "", compose_id);
    } else if (local != NULL) {
        add_local(command, jobs[job].local, local->folder, id);
    } else {
        add_script(d, command, jobs[job].service, address, job == DOCTOR_TOKEN);
    }
}

void doctor_add_tokens(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *from,
                       const char *to)
{
    doctor_add_job(d, command, DOCTOR_TOKENS, from);
    doctor_add(command, " | ");
    doctor_add_job(d, command, DOCTOR_TAKE_TOKENS, to);
}

static void add_access(char command[DOCTOR_TEXT_MAX], const struct doctor_access *access)
{
    add_option(command, "ca", access->ca_file);
    add_option(command, "cert", access->cert_file);
    add_option(command, "key", access->key_file);
    add_option(command, "token-file", access->token_file);
    if (access->insecure_token) {
        doctor_add(command, " --insecure-token");
    }
}

void doctor_add_call(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *words,
                     const char *url)
{
    begin_command(command);
    doctor_add(command, "callsign %s", words);
    add_option(command, "endpoint", url);
    add_access(command, &d->access);
}

/* Adds the option for the port of `address`, unless that is `usual`. */
static void add_port(char script[DOCTOR_TEXT_MAX], const char *name, const char *address,
                     const char *usual)
{
    const char *colon = strrchr(address, ':');

    if (colon != NULL && strcmp(colon + 1, usual) != 0) {
        add_option(script, name, colon + 1);
    }
}

void doctor_add_rejoin(const struct doctor *d, char command[DOCTOR_TEXT_MAX],
                       const struct doctor_rejoin *rejoin)
{
    char text[DOCTOR_TEXT_MAX] = "";

    if (doctor_is_pod(d, rejoin->peer_address)) {
        doctor_add_job(d, command, DOCTOR_AFRESH, rejoin->peer_address); /* it adds itself */
        return;
    }
    /* Get the invitation before changing the host. A pipe keeps it out of the process list. */
    begin_command(command);
    doctor_add(command, "invitation=$(callsign member invite");
    if (rejoin->replaces != 0) {
        doctor_add(command, " --replace %" PRIu64, rejoin->replaces);
    }
    add_option(command, "endpoint", rejoin->cluster_url);
    add_access(command, &d->access);
    doctor_add(command, ") && echo \"$invitation\" | ");

    doctor_say(text, "systemctl stop callsignd && mv --backup=t -T /var/lib/callsignd "
                     "/var/lib/callsignd.old && callsignd join -");
    add_option(text, "address", doctor_host(rejoin->peer_address));
    add_port(text, "peer-port", rejoin->peer_address, "7101");
    add_port(text, "http-port", rejoin->http_address, "8101");
    doctor_add(text, " && systemctl start callsignd");
    add_script(d, command, text, rejoin->peer_address, true);
}

void doctor_add_new_token(const struct doctor *d, char command[DOCTOR_TEXT_MAX], const char *url)
{
    struct doctor_access access = d->access;

    access.token_file = NULL;
    begin_command(command);
    doctor_add(command, "callsign token create doctor read");
    add_option(command, "endpoint", url);
    add_access(command, &access);
    doctor_add(command, " --token-file \"${ADMIN_TOKEN_FILE:?}\"");
}

void doctor_add_retry(const struct doctor *d, char command[DOCTOR_TEXT_MAX],
                      const struct doctor_access *access)
{
    begin_command(command);
    doctor_add(command, "callsign doctor");
    for (unsigned i = 0; i < d->asked; i++) {
        const struct doctor_look *l = &d->looks[i];
        char other[DOCTOR_URL_MAX];

        doctor_other_scheme(l->url, other);
        add_option(command, "endpoint",
                   l->reach == DOCTOR_SCHEME || l->reach == DOCTOR_GUARDED ? other : l->url);
    }
    add_access(command, access);
}
