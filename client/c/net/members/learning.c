#include "client/c/net/members/learning.h"

#include <arpa/inet.h>
#include <string.h>

#include "client/c/json_doc.h"
#include "client/c/net/host.h"
#include "client/c/text.h"

/* The content of Callsign-Members. */
struct learning_report {
    struct learning_list list;
    char self[ADDRESS_TEXT_MAX];
    char local[ADDRESS_TEXT_MAX];
};

/* --- Parsing ---------------------------------------------------------------------------- */

static bool parse_digits(const struct json_doc *doc, const char *name, char *text, size_t digits)
{
    if (!json_doc_string(doc, 0, name, text, digits + 1)) {
        return false;
    }
    return strspn(text, "0123456789abcdefABCDEF") == digits;
}

static bool parse_member_address(const struct json_doc_node *node, char text[ADDRESS_TEXT_MAX])
{
    struct address address;
    size_t len = 0;

    if (node->type != JSON_TYPE_STRING ||
        !json_text_copy(&node->text, text, ADDRESS_TEXT_MAX - 1, &len)) {
        return false;
    }
    text[len] = '\0';
    if (strlen(text) != len || !address_parse(text, &address)) {
        return false;
    }
    return address.port != 0;
}

static bool parse_member_list(const struct json_doc *doc, struct learning_list *list)
{
    const unsigned addresses = json_doc_member(doc, 0, "addresses");

    memset(list, 0, sizeof(*list));
    if (addresses == JSON_DOC_NONE || doc->nodes[addresses].type != JSON_TYPE_ARRAY) {
        return false;
    }
    for (unsigned i = json_doc_first(doc, addresses); i != JSON_DOC_NONE;
         i = json_doc_after(doc, addresses, i)) {
        if (list->count == LEARNING_MEMBERS_MAX ||
            !parse_member_address(&doc->nodes[i], list->addresses[list->count])) {
            return false;
        }
        list->count++;
    }
    if (!parse_digits(doc, "version", list->version, LEARNING_VERSION_DIGITS)) {
        return false;
    }
    return parse_digits(doc, "cluster", list->cluster, LEARNING_CLUSTER_DIGITS);
}

static bool parse_members_header(const char *json, struct learning_report *report)
{
    struct json_doc doc = {.count = 0};
    bool is_valid = json_doc_read(&doc, json, strlen(json));

    if (is_valid) {
        is_valid = parse_member_list(&doc, &report->list);
        (void)json_doc_string(&doc, 0, "self", report->self, sizeof(report->self));
        (void)json_doc_string(&doc, 0, "local", report->local, sizeof(report->local));
    }
    json_doc_fini(&doc);
    return is_valid;
}

bool learning_parse(const char *json, struct learning_list *ret_list)
{
    struct learning_report report;

    if (!parse_members_header(json, &report)) {
        return false;
    }
    *ret_list = report.list;
    return true;
}

bool learning_is_foreign(const char *json, const char *own)
{
    struct learning_report report;

    return parse_members_header(json, &report) && strcmp(report.list.cluster, own) != 0;
}

/* --- Lists ------------------------------------------------------------------------------ */

bool learning_is_listed(const struct learning_list *list, const char *address)
{
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->addresses[i], address) == 0) {
            return true;
        }
    }
    return false;
}

static bool leads_to(const struct host *host, const char *text)
{
    struct address address;

    return address_parse(text, &address) && host_has_address(host, &address);
}

/* Returns the listed address that the host leads to, or NULL. */
static const char *find_listed(const struct learning_list *list, const struct host *host)
{
    for (size_t i = 0; i < list->count; i++) {
        if (leads_to(host, list->addresses[i])) {
            return list->addresses[i];
        }
    }
    return NULL;
}

bool learning_has_direct(const struct learning *l)
{
    for (size_t i = 0; i < l->given_count; i++) {
        if (l->given[i].is_direct) {
            return true;
        }
    }
    return false;
}

/* Also recognizes the given endpoints that have not been asked yet. */
static void adopt_list(struct learning *l, const struct learning_list *list)
{
    l->list = *list;
    for (size_t i = 0; i < l->given_count; i++) {
        struct learning_given *given = &l->given[i];
        const char *listed = find_listed(list, given->host);

        if (listed != NULL) {
            given->is_direct = true;
            memcpy(given->self, listed, sizeof(given->self));
        }
    }
}

static void take_from_given(struct learning *l, struct learning_given *given,
                            const struct learning_report *report)
{
    /* Behind NAT, only the list showed that the endpoint is direct. */
    const bool was_removed = given->is_direct && report->self[0] == '\0';
    const bool is_listed = find_listed(&report->list, given->host) != NULL;

    given->is_direct = is_listed || was_removed || leads_to(given->host, report->local);
    memcpy(given->version, report->list.version, sizeof(given->version));
    if (given->is_direct) {
        if (!was_removed) {
            memcpy(given->self, report->self, sizeof(given->self));
        }
        adopt_list(l, &report->list);
    }
}

static bool is_same_given(const struct learning_given *a, const struct learning_given *b)
{
    return a->is_direct == b->is_direct && strcmp(a->version, b->version) == 0 &&
           strcmp(a->self, b->self) == 0;
}

bool learning_take(struct learning *l, size_t from, const char *json)
{
    struct learning_report report = {.self = ""};
    const bool is_first = l->own.cluster[0] == '\0' && from < l->given_count;
    struct learning_given before;
    bool is_same_version;

    if (!parse_members_header(json, &report)) {
        return false;
    }
    if (!is_first && strcmp(report.list.cluster, l->own.cluster) != 0) {
        return false;
    }
    for (size_t i = 0; is_first && i < l->given_count; i++) {
        host_get_ips(l->given[i].host, &l->given[i].familiar);
    }
    l->own = report.list;
    is_same_version = strcmp(report.list.version, l->list.version) == 0;
    if (from < l->given_count) {
        before = l->given[from];
        take_from_given(l, &l->given[from], &report);
        return !is_same_version || !is_same_given(&before, &l->given[from]);
    }
    if (is_same_version) {
        return false;
    }
    adopt_list(l, &report.list);
    return true;
}

bool learning_is_former(const struct learning *l, size_t given)
{
    if (!l->given[given].is_direct || l->list.count == 0) {
        return false;
    }
    return !learning_is_listed(&l->list, l->given[given].self);
}

bool learning_is_retired(const struct learning *l, size_t given, const struct host *host,
                         bool is_familiar, const char *json)
{
    const bool is_proxy = !l->given[given].is_direct && l->given[given].version[0] != '\0';
    struct learning_report report = {.self = ""};
    struct host_ips ips;
    bool is_old_record;

    if (l->list.count == 0 || is_proxy || !parse_members_header(json, &report)) {
        return false;
    }
    if (find_listed(&l->own, host) != NULL || learning_is_listed(&l->own, report.self)) {
        return false;
    }
    host_get_ips(l->given[given].host, &ips);
    is_old_record = is_familiar && ips.count > 1;
    return is_old_record || !learning_is_listed(&l->own, l->given[given].self);
}

const char *learning_version(const struct learning *l, size_t to)
{
    const char *version = l->list.version;

    if (to < l->given_count && !l->given[to].is_direct) {
        version = l->given[to].version;
    } else if (to < l->given_count && learning_is_former(l, to)) {
        version = ""; /* its name may lead to another member now, which only a list shows */
    }
    return version[0] != '\0' ? version : "0";
}

/* --- Host names ------------------------------------------------------------------------- */

bool learning_has_names(const struct learning *l)
{
    for (size_t i = 0; i < l->given_count; i++) {
        if (l->given[i].host->resolver != NULL) {
            return true;
        }
    }
    return false;
}

bool learning_match_names(struct learning *l)
{
    bool has_changed = false;

    for (size_t i = 0; i < l->given_count; i++) {
        struct learning_given *given = &l->given[i];
        const char *listed = find_listed(&l->own, given->host);

        if (listed != NULL && given->self[0] == '\0') {
            memcpy(given->self, listed, sizeof(given->self));
            has_changed = true;
        }
    }
    return has_changed;
}

static bool is_ip_and_port(const char *text, const struct in6_addr *ip, uint16_t port)
{
    struct sockaddr_storage numeric;
    struct address address;
    struct in6_addr listed;

    if (!address_parse(text, &address) || !address_to_sockaddr(&address, &numeric)) {
        return false;
    }
    listed = host_ip_of(&numeric);
    return address.port == port && memcmp(listed.s6_addr, ip->s6_addr, sizeof(ip->s6_addr)) == 0;
}

/* The address that it has lost may have been the only one of the own cluster. */
static bool has_lost_address(const struct learning_given *given)
{
    struct host_ips present;

    host_get_ips(given->host, &present);
    for (size_t i = 0; i < given->familiar.count; i++) {
        if (!host_ips_have(&present, &given->familiar.at[i])) {
            return true;
        }
    }
    return false;
}

bool learning_is_familiar(const struct learning *l, size_t given, const struct in6_addr *ip)
{
    const uint16_t port = l->given[given].host->address.port;

    for (size_t i = 0; i < l->given_count; i++) {
        const struct learning_given *name = &l->given[i];
        const bool had_ip = name->host->address.port == port && host_ips_have(&name->familiar, ip);

        if (had_ip && !has_lost_address(name)) {
            return true;
        }
    }
    for (size_t i = 0; i < l->own.count; i++) {
        if (is_ip_and_port(l->own.addresses[i], ip, port)) {
            return true;
        }
    }
    return false;
}

bool learning_has_unfamiliar(const struct learning *l)
{
    for (size_t given = 0; given < l->given_count; given++) {
        struct host_ips ips;

        host_get_ips(l->given[given].host, &ips);
        for (size_t i = 0; i < ips.count; i++) {
            if (!learning_is_familiar(l, given, &ips.at[i])) {
                return true;
            }
        }
    }
    return false;
}

/* --- Saving ----------------------------------------------------------------------------- */

static void save_given(const struct learning_given *given, struct text_buf *out)
{
    text_put_string(out, "{\"url\":");
    text_put_json(out, given->host->url);
    if (given->is_direct) {
        text_put_string(out, ",\"self\":");
        text_put_json(out, given->self);
    }
    text_put_string(out, ",\"familiar\":[");
    for (size_t i = 0; i < given->familiar.count; i++) {
        char ip[INET6_ADDRSTRLEN] = "";

        if (i > 0) {
            text_put_string(out, ",");
        }
        (void)inet_ntop(AF_INET6, &given->familiar.at[i], ip, sizeof(ip));
        text_put_json(out, ip);
    }
    text_put_string(out, "]}");
}

void learning_save(const struct learning *l, struct text_buf *out)
{
    const struct learning_list *list = learning_has_direct(l) ? &l->list : &l->own;

    if (list->cluster[0] == '\0') {
        return;
    }
    text_put_string(out, "{\"version\":");
    text_put_json(out, list->version);
    text_put_string(out, ",\"cluster\":");
    text_put_json(out, list->cluster);
    text_put_string(out, ",\"addresses\":[");
    for (size_t i = 0; i < list->count; i++) {
        if (i > 0) {
            text_put_string(out, ",");
        }
        text_put_json(out, list->addresses[i]);
    }
    text_put_string(out, "],\"given\":[");
    for (size_t i = 0; i < l->given_count; i++) {
        if (i > 0) {
            text_put_string(out, ",");
        }
        save_given(&l->given[i], out);
    }
    text_put_string(out, "]}\n");
}

/* A file that release 0.7.0 has saved has none. */
static void parse_familiar(const struct json_doc *doc, unsigned given, struct host_ips *ips)
{
    const unsigned all = json_doc_member(doc, given, "familiar");

    for (unsigned i = json_doc_first(doc, all); i != JSON_DOC_NONE;
         i = json_doc_after(doc, all, i)) {
        const struct json_doc_node *node = &doc->nodes[i];
        char text[INET6_ADDRSTRLEN] = "";
        struct in6_addr ip;
        size_t len = 0;

        if (node->type != JSON_TYPE_STRING ||
            !json_text_copy(&node->text, text, sizeof(text) - 1, &len)) {
            continue;
        }
        if (inet_pton(AF_INET6, text, &ip) == 1) {
            host_ips_add(ips, &ip);
        }
    }
}

static bool parse_saved(const struct json_doc *doc, struct learning *l)
{
    const unsigned all = json_doc_member(doc, 0, "given");
    unsigned at = json_doc_first(doc, all);

    for (size_t i = 0; i < l->given_count; i++) {
        struct learning_given *given = &l->given[i];
        char url[2 * ADDRESS_TEXT_MAX];

        if (at == JSON_DOC_NONE || !json_doc_string(doc, at, "url", url, sizeof(url))) {
            return false;
        }
        if (strcmp(url, given->host->url) != 0) {
            return false;
        }
        given->is_direct = json_doc_string(doc, at, "self", given->self, sizeof(given->self));
        parse_familiar(doc, at, &given->familiar);
        at = json_doc_after(doc, all, at);
    }
    if (at != JSON_DOC_NONE || !parse_member_list(doc, &l->own)) {
        return false;
    }
    if (learning_has_direct(l)) {
        l->list = l->own;
    }
    return true;
}

bool learning_restore(struct learning *l, const char *json)
{
    struct learning restored = *l;
    struct json_doc doc = {.count = 0};
    bool is_valid = json_doc_read(&doc, json, strlen(json));

    if (is_valid) {
        is_valid = parse_saved(&doc, &restored);
    }
    if (is_valid) {
        *l = restored;
    }
    json_doc_fini(&doc);
    return is_valid;
}
