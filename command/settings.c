/* The clients for Go and Python follow these rules. tests/conformance/settings_vectors.py has the
 * cases on which they agree. */
#include "command/settings.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/decimal.h"
#include "base/plaintext.h"
#include "base/spelling.h"
#include "base/utf8.h"
#include "client/c/call.h"
#include "command/cluster_probe.h"
#include "command/run/job_variables.h"

enum { FILE_BYTES_MAX = 64 << 10, VARIABLE_BYTES_MAX = 8 << 10 };

static const struct {
    const char *name;
    const char *option;
    bool is_file;
} variables[] = {
    {"CALLSIGN_ENDPOINTS", "endpoint", false},
    {"CALLSIGN_TOKEN_FILE", "token-file", true},
    {"CALLSIGN_CA", "ca", true},
    {"CALLSIGN_CERT", "cert", true},
    {"CALLSIGN_KEY", "key", true},
    {"CALLSIGN_INSECURE_TOKEN", "insecure-token", false},
};

enum { VARIABLES_N = sizeof(variables) / sizeof(variables[0]) };

__attribute__((format(printf, 2, 3))) static bool fail(char *ret_why, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(ret_why, OPTIONS_WHY_MAX, format, args);
    va_end(args);
    return false;
}

/* An empty variable counts as unset. */
static const char *get_variable(const char *name)
{
    const char *value = getenv(name);

    if (value == NULL || value[0] == '\0') {
        return NULL;
    }
    return value;
}

/* --- The environment ------------------------------------------------------------------------- */

static bool has_variables(void)
{
    unsigned i = 0;

    while (i < VARIABLES_N && get_variable(variables[i].name) == NULL) {
        i++;
    }
    return i < VARIABLES_N;
}

static bool use_variables(struct options *o, char *ret_why)
{
    static char values[VARIABLES_N][VARIABLE_BYTES_MAX];

    for (unsigned i = 0; i < VARIABLES_N; i++) {
        const char *value = get_variable(variables[i].name);
        char why[OPTIONS_WHY_MAX];

        if (value == NULL) {
            continue;
        }
        if (snprintf(values[i], VARIABLE_BYTES_MAX, "%s", value) >= VARIABLE_BYTES_MAX) {
            return fail(ret_why, "%s is too long", variables[i].name);
        }
        if (!options_configure(o, variables[i].option, values[i], why)) {
            return fail(ret_why, "%s: %s", variables[i].name, why);
        }
    }
    return true;
}

/* Whether a setting or an argument has the value of an entry of the environment, alone or in a
 * list. The scheme and the path of a URL do not count. */
static bool has_value_of(const char *text, const char *entry)
{
    const char *value = entry + strcspn(entry, "=") + 1;
    const char *scheme_end = strstr(value, "://");
    size_t len;

    if (scheme_end != NULL) {
        value = scheme_end + strlen("://");
    }
    len = strlen(value);
    if (scheme_end != NULL && strchr(value, ',') == NULL) {
        len = strcspn(value, "/");
    }
    if (len == 0) {
        return false;
    }
    for (const char *at = text; *at != '\0'; at++) {
        const bool begins_item = at == text || strchr(", /=", at[-1]) != NULL;

        if (!begins_item || strncmp(at, value, len) != 0) {
            continue;
        }
        if (at[len] == '\0' || strchr(", /", at[len]) != NULL) {
            return true;
        }
    }
    return false;
}

static bool is_passed_as_option(char *const *arguments, const char *entry)
{
    bool follows_option = false;

    for (; *arguments != NULL && strcmp(*arguments, "--") != 0; arguments++) {
        const bool is_option = (*arguments)[0] == '-';

        if ((is_option || follows_option) && has_value_of(*arguments, entry)) {
            return true;
        }
        follows_option = is_option;
    }
    return false;
}

static bool takes_cluster_of_lock(void);

/* Returns the variable that an entry of the environment was probably meant to set, or NULL. If its
 * value is in use anyway, the entry is a script's own variable. */
static const char *find_meant_variable(const char *entry)
{
    const char *names[] = {[VARIABLES_N] = "CALLSIGN_PROFILE",
                           "CALLSIGN_FIXED_ENDPOINTS",
                           "CALLSIGN_HOLDER_HOST",
                           "CALLSIGN_SANDBOX",
                           NULL};
    const char *meant, *value;

    for (unsigned i = 0; i < VARIABLES_N; i++) {
        names[i] = variables[i].name;
    }
    meant = spelling_find_variable(entry, names);
    if (meant == NULL) {
        return NULL;
    }
    if (strcmp(meant, "CALLSIGN_ENDPOINTS") == 0 && takes_cluster_of_lock()) {
        const char *of_lock = job_variables_of_lock("ENDPOINTS");

        if (has_value_of(of_lock, entry)) {
            return NULL;
        }
    }
    value = get_variable(meant);
    if (value != NULL && has_value_of(value, entry)) {
        return NULL;
    }
    return meant;
}

void settings_warn_of_misspellings(char *const *arguments)
{
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        const char *meant = find_meant_variable(*entry);

        if (meant != NULL && !is_passed_as_option(arguments, *entry)) {
            (void)fprintf(stderr, "callsign: warning: %.*s is ignored: did you mean %s?\n",
                          (int)strcspn(*entry, "="), *entry, meant);
        }
    }
}

/* Whether the command works in one environment, or changes several, unless it has --env. */
static bool depends_on_env_option(const struct options *o)
{
    if (o->command == OPTIONS_PS || (o->command == OPTIONS_HEALTH && o->lock == NULL)) {
        return false;
    }
    for (unsigned i = 0; i < options_specs_count; i++) {
        if (strcmp(options_specs[i].name, "env") == 0) {
            return options_set_has(&options_specs[i].commands, o->command);
        }
    }
    return false;
}

/* Whether the variable is set, and has that number. */
static bool has_number(const char *name, uint64_t number)
{
    const char *value = get_variable(name);
    uint64_t found;

    return value != NULL && decimal_parse(value, strlen(value), &found) && found == number;
}

/* No variable stands for --env, so a command that ignored this one could start a second copy of a
 * singleton. A value that is no number belongs to a script, and one that names the environment in
 * use does no harm. A job inherits it from its `run`, which has had the choice already. */
static bool check_env_variable(const struct options *o, char *ret_why)
{
    const char *value = get_variable("CALLSIGN_ENV");
    const bool covers_all = o->command == OPTIONS_MOVE && o->host != NULL;
    const bool is_beside_lock =
        o->command != OPTIONS_RUN_JOB && !covers_all && has_number("CALLSIGN_LOCK_ENV", o->env_id);
    uint64_t env_id;

    if (value == NULL || o->has_env || !depends_on_env_option(o)) {
        return true;
    }
    if (!decimal_parse(value, strlen(value), &env_id)) {
        return true;
    }
    if (env_id == o->env_id && !covers_all) {
        return true;
    }
    if (has_number("CALLSIGN_LOCK_ENV", env_id) || is_beside_lock) {
        (void)fprintf(
            stderr, "callsign: warning: CALLSIGN_ENV is ignored: did you mean --env %s?\n", value);
        return true;
    }
    if (covers_all) {
        return fail(ret_why,
                    "CALLSIGN_ENV does not choose the environment: give --env %" PRIu64
                    ", or unset the variable to cover all environments",
                    env_id);
    }
    return fail(ret_why,
                "CALLSIGN_ENV does not choose the environment: give --env %" PRIu64
                " to keep the present lock, names and values. Before a singleton changes to "
                "--env %" PRIu64 ", stop it on all hosts, or it runs twice",
                o->env_id, env_id);
}

/* --- The lock of callsign run ---------------------------------------------------------------- */

/* Applies a setting, unless it is empty. `copy` must live as long as the options. */
static bool inherit(struct options *o, const char *option, const char *value,
                    char copy[VARIABLE_BYTES_MAX], char *ret_why)
{
    if (value[0] == '\0') {
        return true;
    }
    if (snprintf(copy, VARIABLE_BYTES_MAX, "%s", value) >= VARIABLE_BYTES_MAX) {
        return fail(ret_why, "the setting %s is too long", option);
    }
    return options_configure(o, option, copy, ret_why);
}

static bool use_lock(struct options *o, char *ret_why)
{
    static char values[VARIABLES_N][VARIABLE_BYTES_MAX];
    static char timeout[VARIABLE_BYTES_MAX], color[VARIABLE_BYTES_MAX];

    for (unsigned i = 0; i < VARIABLES_N; i++) {
        const char *value = job_variables_get(variables[i].name + strlen("CALLSIGN_"));

        if (!inherit(o, variables[i].option, value, values[i], ret_why)) {
            return false;
        }
    }
    if (!inherit(o, "timeout", job_variables_of_lock("TIMEOUT"), timeout, ret_why)) {
        return false;
    }
    return inherit(o, "color", job_variables_of_lock("COLOR"), color, ret_why);
}

/* The values of a job are in the environment of its lock. Its names stay in environment 1, where
 * other programs look them up. */
static void choose_environment(struct options *o)
{
    const char *of_lock = job_variables_of_lock("ENV");
    uint64_t lock_env_id = o->env_id;

    if (!o->has_env) {
        (void)decimal_parse(of_lock, strlen(of_lock), &lock_env_id);
    }
    if (job_variables_share_endpoint(o)) {
        o->values_env_id = lock_env_id;
        o->other_env_id = o->env_id;
    } else {
        o->values_env_id = o->env_id;
        o->other_env_id = lock_env_id;
    }
    if (options_is_of_values(o)) {
        o->env_id = o->values_env_id;
    }
}

/* --- The file -------------------------------------------------------------------------------- */

struct settings_file {
    const char *path;
    char text[FILE_BYTES_MAX + 1];
    char paths[VARIABLES_N][PATH_MAX];
    const char *wanted;  /* the name of the section to use */
    const char *current; /* the name of the section that is being read */
    bool found;
    bool has_other_case; /* a section differs from the wanted one only in its case */
};

const char *settings_path(void)
{
    static char path[PATH_MAX];
    const char *base = get_variable("XDG_CONFIG_HOME");
    const char *home = getenv("HOME");

    if (base != NULL) {
        (void)snprintf(path, sizeof(path), "%s/callsign/config", base);
    } else {
        (void)snprintf(path, sizeof(path), "%s/.config/callsign/config", home != NULL ? home : "");
    }
    return path;
}

/* Reads the configuration file. Returns 0, or an errno value on failure. */
static int load(struct settings_file *f, size_t *ret_len)
{
    FILE *file;
    int failure = 0;

    f->path = settings_path();
    file = fopen(f->path, "re");
    if (file == NULL) {
        return errno;
    }
    *ret_len = fread(f->text, 1, FILE_BYTES_MAX, file);
    if (ferror(file) != 0) {
        failure = errno;
    } else if (*ret_len == FILE_BYTES_MAX) {
        failure = EFBIG;
    }
    f->text[*ret_len] = '\0';
    (void)fclose(file);
    return failure;
}

/* Converts each line ending that is a lone CR to LF. */
static void convert_line_ends(char *text)
{
    for (char *at = strchr(text, '\r'); at != NULL; at = strchr(at + 1, '\r')) {
        if (at[1] != '\r' && at[1] != '\n') {
            *at = '\n';
        }
    }
}

/* Resolves the path in a setting: expands "~/", or starts at the directory of the file. */
static char *resolve_path(struct settings_file *f, const char *option, char *value)
{
    const char *home = getenv("HOME");
    int folder = (int)(strrchr(f->path, '/') + 1 - f->path);

    for (unsigned i = 0; i < VARIABLES_N; i++) {
        if (!variables[i].is_file || strcmp(variables[i].option, option) != 0 || value[0] == '/' ||
            value[0] == '\0') {
            continue;
        }
        if (strncmp(value, "~/", 2) == 0 && home != NULL) {
            (void)snprintf(f->paths[i], PATH_MAX, "%s%s", home, value + 1);
        } else {
            (void)snprintf(f->paths[i], PATH_MAX, "%.*s%s", folder, f->path, value);
        }
        return f->paths[i];
    }
    return value;
}

/* Detects endpoints that are separated by a semicolon. The semicolon would begin a comment, and the
 * endpoints after it would be lost. */
static bool has_semicolon_before_address(const char *value)
{
    const char *end = value + strcspn(value, "#");

    for (const char *at = value + strcspn(value, ";"); at < end; at++) {
        if (at[0] == ':' && strspn(at + 1, "/0123456789") > 0) {
            return true;
        }
    }
    return false;
}

/* Reads a line, without blanks at its ends. Returns NULL or an error message. */
static const char *read_line(struct settings_file *f, struct options *o, char *line)
{
    static char why[OPTIONS_WHY_MAX];
    char *equals = strchr(line, '=');
    const char *wrong;

    if (line[0] == '[') {
        char *end = strchr(line, ']');

        if (end == NULL) {
            return "a section name must end with ]";
        }
        *end = '\0';
        f->current = plaintext_trim(line + 1);
        if (strcmp(f->current, f->wanted) == 0) {
            f->found = true;
        } else if (strcasecmp(f->current, f->wanted) == 0) {
            f->has_other_case = true;
        }
        return NULL;
    }
    if (strchr("#;", line[0]) != NULL || strcmp(f->current, f->wanted) != 0) {
        return NULL;
    }
    if (equals == NULL) {
        return "a setting must be NAME = VALUE";
    }
    *equals = '\0';
    line = plaintext_trim(line);
    equals = plaintext_trim(equals + 1);
    if (strcmp(line, "endpoint") == 0 && has_semicolon_before_address(equals)) {
        return "endpoints must be separated by commas";
    }
    wrong = plaintext_unquote(equals, false);
    if (wrong != NULL) {
        return wrong;
    }
    if (!options_configure(o, line, resolve_path(f, line, equals), why)) {
        return why;
    }
    return NULL;
}

static bool use_section(struct settings_file *f, struct options *o, char *ret_why)
{
    char *rest = f->text;

    f->found = strcmp(f->wanted, "default") == 0;
    f->has_other_case = false;
    f->current = "default"; /* lines before the first section belong to [default] */
    for (unsigned line = 1; rest != NULL; line++) {
        const char *wrong = read_line(f, o, plaintext_trim(strsep(&rest, "\n")));

        if (wrong != NULL) {
            return fail(ret_why, "%s:%u: %s", f->path, line, wrong);
        }
    }
    return true;
}

/* Applies the settings of a section. `name` is NULL for the default profile, whose file need not
 * exist. The options then refer to the memory of `f`. */
static bool read_profile(struct settings_file *f, struct options *o, const char *name,
                         char *ret_why)
{
    size_t len = 0;
    int failure = load(f, &len);
    struct stat status;
    const char *wrong;

    if (name == NULL && lstat(f->path, &status) != 0) {
        return true;
    }
    if (failure != 0) {
        return fail(ret_why, "%s: %s", f->path, strerror(failure));
    }
    convert_line_ends(f->text);
    wrong = plaintext_clean(f->text, &len);
    if (wrong != NULL) {
        return fail(ret_why, "%s %s", f->path, wrong);
    }
    f->wanted = name != NULL ? name : "default";
    if (!use_section(f, o, ret_why)) {
        return false;
    }
    if (f->has_other_case && o->endpoints_count == 0) {
        return fail(ret_why, "%s: the section must be spelt [%s]", f->path, f->wanted);
    }
    return true;
}

/* Applies a profile. One with a name must exist, and have an endpoint. */
static bool use_profile(struct options *o, const char *name, char *ret_why)
{
    static struct settings_file f;
    const size_t given_count = o->endpoints_count;

    if (!read_profile(&f, o, name, ret_why)) {
        return false;
    }
    if (name != NULL && !f.found) {
        return fail(ret_why, "%s has no section [%s]", settings_path(), name);
    }
    if (name != NULL && o->endpoints_count == 0) {
        return fail(ret_why, "%s: [%s] has no endpoint", settings_path(), name);
    }
    if (o->endpoints_count > given_count) {
        o->endpoints_profile = name != NULL ? name : "default";
    }
    return true;
}

/* Reads a profile without disturbing the one in use. The result is valid until the next call. */
static bool inspect_profile(const char *name, struct options *ret_settings)
{
    static struct settings_file f;
    char why[OPTIONS_WHY_MAX];

    *ret_settings = (struct options){.endpoints_count = 0};
    return read_profile(&f, ret_settings, name, why);
}

/* Whether a job has another file than `callsign run`, and would take a cluster or credentials from
 * it outside of `run`. A file with an error counts, so that the error is reported. */
static bool has_own_profile(void)
{
    const char *name = get_variable("CALLSIGN_PROFILE");
    struct options own;

    if (get_variable("CALLSIGN_ENDPOINTS") != NULL || (name == NULL && has_variables())) {
        return false;
    }
    if (!job_variables_is_other_config(settings_path())) {
        return false;
    }
    if (!inspect_profile(name, &own)) {
        return true;
    }
    return own.endpoints_count > 0 || own.token_file != NULL || own.ca_file != NULL ||
           own.cert_file != NULL;
}

/* Whether a command without --endpoint and --profile goes to the cluster of `callsign run`. */
static bool takes_cluster_of_lock(void)
{
    return job_variables_apply() && !has_own_profile();
}

/* --- Destructive commands -------------------------------------------------------------------- */

/* Whether the default profile or the default endpoint is in use, and not the cluster of a lock. */
static bool is_cluster_by_default(const struct options *o)
{
    if (get_variable("CALLSIGN_ENDPOINTS") != NULL || get_variable("CALLSIGN_PROFILE") != NULL) {
        return false;
    }
    return !takes_cluster_of_lock() && !job_variables_share_endpoint(o);
}

static enum cluster_probe_result probe_list(struct callsign *c, const struct options *o,
                                            const char *list, struct callsign_answer *ret_answer)
{
    const char *addresses[CALLSIGN_ENDPOINTS_MAX];
    char copy[VARIABLE_BYTES_MAX];
    char *rest = copy;
    size_t count = 0;

    (void)snprintf(copy, sizeof(copy), "%s", list);
    while (rest != NULL && count < CALLSIGN_ENDPOINTS_MAX) {
        const char *item = strsep(&rest, ", \t\r\n");

        if (item[0] != '\0') {
            addresses[count++] = item;
        }
    }
    return cluster_probe_compare(c, o, addresses, count, ret_answer);
}

/* Probes the cluster that an entry of the environment would select if it were spelt correctly. */
static enum cluster_probe_result probe_variable(struct callsign *c, const struct options *o,
                                                const char *entry,
                                                struct callsign_answer *ret_answer)
{
    const char *meant = find_meant_variable(entry);
    struct options profile;
    const char *value;

    if (meant == NULL) {
        return CLUSTER_PROBE_NO_ADDRESS;
    }
    value = entry + strcspn(entry, "=") + 1;
    if (strcmp(meant, "CALLSIGN_ENDPOINTS") == 0) {
        return probe_list(c, o, value, ret_answer);
    }
    if (strcmp(meant, "CALLSIGN_PROFILE") == 0 && inspect_profile(value, &profile)) {
        return cluster_probe_compare(c, o, profile.endpoints, profile.endpoints_count, ret_answer);
    }
    return CLUSTER_PROBE_NO_ADDRESS;
}

static void refuse_destruction(const char *entry, const char *leads,
                               struct callsign_answer *ret_answer)
{
    char why[OPTIONS_WHY_MAX];
    const int name_len = (int)strcspn(entry, "=");

    (void)fail(why,
               "nothing was changed, because %.*s %s to another cluster than the default one: "
               "rename it to %s, unset it, or use --endpoint or --profile",
               name_len, entry, leads, find_meant_variable(entry));
    *ret_answer = (struct callsign_answer){.has_entry = false};
    (void)call_finish(ret_answer, CALLSIGN_INVALID, "usage", "");
    (void)utf8_copy_printable(why, strlen(why), ret_answer->message,
                              sizeof(ret_answer->message) - 1);
}

bool settings_check_destruction(const struct options *o, struct callsign *c,
                                struct callsign_answer *ret_answer)
{
    if (!options_is_destructive(o) || !o->is_cluster_by_default) {
        return true;
    }
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        switch (probe_variable(c, o, *entry, ret_answer)) {
        case CLUSTER_PROBE_NO_ADDRESS:
        case CLUSTER_PROBE_SAME:
            break;
        case CLUSTER_PROBE_OTHER:
            refuse_destruction(*entry, "leads", ret_answer);
            return false;
        case CLUSTER_PROBE_SILENT:
            refuse_destruction(*entry, "may lead", ret_answer);
            return false;
        case CLUSTER_PROBE_FAILED:
            return false;
        }
    }
    return true;
}

/* --- The CA file ----------------------------------------------------------------------------- */

static bool uses_tls(const struct options *o)
{
    for (size_t i = 0; i < o->endpoints_count; i++) {
        if (strncasecmp(o->endpoints[i], "http://", strlen("http://")) != 0) {
            return o->command != OPTIONS_SNAPSHOT_INSPECT;
        }
    }
    return false;
}

/* Checks that `text` contains certificates. Returns an error message, or NULL. */
static const char *judge_certificates(const gnutls_datum_t *text)
{
    /* OpenSSL's own format is accepted, because libcurl may support it. */
    static const char OF_OPENSSL[] = "BEGIN TRUSTED CERTIFICATE";
    gnutls_x509_trust_list_t list;
    int count;

    if (memmem(text->data, text->size, OF_OPENSSL, strlen(OF_OPENSSL)) != NULL) {
        return NULL;
    }
    if (gnutls_x509_trust_list_init(&list, 0) != 0) {
        return NULL;
    }
    count = gnutls_x509_trust_list_add_trust_mem(list, text, NULL, GNUTLS_X509_FMT_PEM, 0, 0);
    gnutls_x509_trust_list_deinit(list, 1);
    return count > 0 ? NULL : "must contain undamaged certificates, as PEM in ASCII or UTF-8";
}

/* Reports a bad CA file, which would otherwise look like an unavailable cluster. Skips pipes, which
 * can be read only once, and files that cannot be opened, which callsign_new() reports. */
static bool check_ca(const char *path, char *ret_why)
{
    struct stat status;
    gnutls_datum_t text;
    const char *wrong;

    if (stat(path, &status) != 0) {
        return true;
    }
    if (S_ISDIR(status.st_mode)) {
        return fail(ret_why, "%s: %s", path, strerror(EISDIR));
    }
    if (!S_ISREG(status.st_mode) || gnutls_load_file(path, &text) != 0) {
        return true;
    }
    wrong = judge_certificates(&text);
    gnutls_free(text.data);
    if (wrong != NULL) {
        return fail(ret_why, "%s %s", path, wrong);
    }
    return true;
}

/* --- The cluster ----------------------------------------------------------------------------- */

/* Whether the command asks only its given endpoints. `is_explicit`: they are neither those of a
 * profile nor those of a lock. */
static bool keeps_to_endpoints(enum options_command command, bool is_explicit)
{
    switch (command) {
    case OPTIONS_STATUS:
    case OPTIONS_HEALTH:
    case OPTIONS_DOCTOR:
    case OPTIONS_KUBERNETES_PUBLISH:
    case OPTIONS_KUBERNETES_RESTORE:
        return true;
    case OPTIONS_RUN_JOB:
    case OPTIONS_WATCH:
    case OPTIONS_GROUP_WATCH:
    case OPTIONS_NODE_KEEP:
    case OPTIONS_GATEWAY:
        return false;
    default:
        return is_explicit;
    }
}

static bool choose_cluster(struct options *o, bool *is_explicit, char *ret_why)
{
    const char *name = o->profile;
    bool has_endpoint = o->endpoints_count > 0;

    if (name == NULL && !has_endpoint && takes_cluster_of_lock()) {
        return use_lock(o, ret_why);
    }
    if (name == NULL) {
        name = get_variable("CALLSIGN_PROFILE");
    }
    if (o->profile == NULL && name != NULL && !has_endpoint &&
        get_variable("CALLSIGN_ENDPOINTS") != NULL) {
        return fail(ret_why, "CALLSIGN_PROFILE and CALLSIGN_ENDPOINTS are both set, perhaps for "
                             "different clusters: unset one, or use --profile");
    }
    if (name != NULL || (!has_endpoint && !has_variables())) {
        return use_profile(o, name, ret_why);
    }
    *is_explicit = has_endpoint || get_variable("CALLSIGN_ENDPOINTS") != NULL;
    return use_variables(o, ret_why);
}

bool settings_complete(struct options *o, char *ret_why)
{
    const bool has_cluster_option = o->endpoints_count > 0 || o->profile != NULL;
    bool is_explicit = o->endpoints_count > 0;
    const bool done = choose_cluster(o, &is_explicit, ret_why);

    if (keeps_to_endpoints(o->command, is_explicit)) {
        o->fixed_endpoints = true;
    }
    if (o->endpoints_count == 0) {
        o->endpoints[o->endpoints_count++] = OPTIONS_ENDPOINT_DEFAULT;
    }
    choose_environment(o);
    if (done && !check_env_variable(o, ret_why)) {
        return false;
    }
    o->is_cluster_by_default = done && !has_cluster_option && is_cluster_by_default(o);
    if (done && o->ca_file != NULL && uses_tls(o)) {
        return check_ca(o->ca_file, ret_why);
    }
    return done;
}
