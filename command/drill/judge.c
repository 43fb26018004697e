#include "command/drill/judge.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"

enum { WORDS = 4 }; /* verb, name, token and position */

const char *judge_verb_name(enum judge_verb verb)
{
    static const char *const names[] = {"", "try", "work", "sees"};

    return names[verb];
}

const char *judge_instance_name(unsigned instance)
{
    return instance == 0 ? "A" : "B";
}

/* --- Lines -------------------------------------------------------------------------- */

/* Punctuation may precede the verb, as in "INFO:root:work". */
static enum judge_verb parse_verb(const char *word)
{
    const char *start = word + strlen(word);

    while (start > word && (isalnum((unsigned char)start[-1]) || start[-1] == '_')) {
        start--;
    }
    for (enum judge_verb verb = JUDGE_TRY; verb <= JUDGE_SEES; verb++) {
        if (strcmp(start, judge_verb_name(verb)) == 0) {
            return verb;
        }
    }
    return JUDGE_NO_LINE;
}

static bool parse_padded(const char *word, uint64_t *ret_number)
{
    while (word[0] == '0' && word[1] != '\0') {
        word++;
    }
    return decimal_parse(word, strlen(word), ret_number);
}

/* Replaces the blank after each word by a zero byte. */
static const char *parse_last_words(char *text, struct judge_line *ret_line)
{
    const char *last[WORDS] = {"", "", "", ""};
    uint64_t token, number;
    char *rest = NULL;

    for (char *word = strtok_r(text, " \t", &rest); word != NULL;
         word = strtok_r(NULL, " \t", &rest)) {
        memmove(last, last + 1, sizeof(last) - sizeof(last[0]));
        last[WORDS - 1] = word;
    }
    if (!parse_padded(last[3], &number)) {
        return NULL;
    }
    if (parse_verb(last[0]) != JUDGE_NO_LINE && parse_padded(last[2], &token)) {
        ret_line->verb = parse_verb(last[0]);
        ret_line->token = token;
        ret_line->position = number < INT64_MAX / 2 ? (int64_t)number : JUDGE_NO_POSITION;
        return last[1];
    }
    if (parse_verb(last[1]) != JUDGE_NO_LINE) {
        ret_line->verb = parse_verb(last[1]);
        ret_line->token = number;
        ret_line->position = JUDGE_NO_POSITION;
        return last[2];
    }
    return NULL;
}

/* Decodes in place the string that follows an opening quote. Escaped white space becomes a blank.
 * Returns the text after the closing quote, or NULL if there is none. */
static char *unquote(char *string)
{
    char *to = string;

    for (char *from = string; *from != '\0'; from++) {
        const bool is_escape = from[0] == '\\' && from[1] != '\0';

        if (*from == '"') {
            *to = '\0';
            return from + 1;
        }
        if (is_escape && strchr("nrt", from[1]) != NULL) {
            from++;
            *from = ' ';
        } else if (is_escape && strchr("\"\\/", from[1]) != NULL) {
            from++;
        }
        *to++ = *from;
    }
    return NULL;
}

static const char *parse_strings(char *text, struct judge_line *ret_line)
{
    for (char *quote = strchr(text, '"'); quote != NULL; quote = strchr(text, '"')) {
        const char *name;

        text = unquote(quote + 1);
        if (text == NULL) {
            break;
        }
        name = parse_last_words(quote + 1, ret_line);
        if (name != NULL) {
            return name;
        }
    }
    return NULL;
}

const char *judge_parse(char *text, struct judge_line *ret_line)
{
    const size_t len = strlen(text);
    const char *name = parse_last_words(text, ret_line);

    ret_line->is_quoted = name == NULL;
    if (name != NULL) {
        return name;
    }
    /* Join the words again. */
    for (size_t i = 0; i < len; i++) {
        if (text[i] == '\0') {
            text[i] = ' ';
        }
    }
    return parse_strings(text, ret_line);
}

static bool has_position(const struct judge_line *line)
{
    return line->verb != JUDGE_NO_LINE && line->position != JUDGE_NO_POSITION;
}

/* --- Terms -------------------------------------------------------------------------- */

const struct judge_term *judge_find(const struct judge *j, uint64_t token)
{
    for (unsigned i = 0; i < j->count; i++) {
        if (j->terms[i].first.token == token) {
            return &j->terms[i];
        }
    }
    return NULL;
}

const struct judge_term *judge_newest(const struct judge *j)
{
    for (unsigned i = j->count; i > 0; i--) {
        if (j->terms[i - 1].steps > 0) {
            return &j->terms[i - 1];
        }
    }
    return NULL;
}

bool judge_has_handover(const struct judge *j)
{
    return j->has_worked[0] && j->has_worked[1];
}

/* Returns the term of a line, which may be new, or NULL if it is too old to be kept. */
static struct judge_term *enter_term(struct judge *j, const struct judge_line *line)
{
    unsigned at = j->count;

    while (at > 0 && j->terms[at - 1].first.token >= line->token) {
        at--;
    }
    if (at < j->count && j->terms[at].first.token == line->token) {
        return &j->terms[at];
    }
    if (j->count < JUDGE_TERMS_MAX) {
        memmove(j->terms + at + 1, j->terms + at, (j->count - at) * sizeof(j->terms[0]));
        j->count++;
    } else if (at > 0) {
        at--;
        memmove(j->terms, j->terms + 1, at * sizeof(j->terms[0]));
    } else {
        return NULL;
    }
    j->terms[at] = (struct judge_term){
        .first = *line, .reach = JUDGE_NO_POSITION, .highest = JUDGE_NO_POSITION};
    return &j->terms[at];
}

/* --- Rules -------------------------------------------------------------------------- */

void judge_cite(struct judge_finding *finding, const struct judge_line *line)
{
    if (line->verb != JUDGE_NO_LINE && finding->proof_count < JUDGE_PROOF_MAX) {
        finding->proof[finding->proof_count++] = *line;
    }
}

__attribute__((format(printf, 3, 4))) static void set_finding(struct judge *j, enum judge_rule rule,
                                                              const char *format, ...)
{
    va_list args;

    j->finding.rule = rule;
    va_start(args, format);
    (void)vsnprintf(j->finding.message, sizeof(j->finding.message), format, args);
    va_end(args);
}

/* Returns the first line of a higher token that makes a line of `term` late, or NULL. */
static const struct judge_line *find_overtaker(const struct judge *j, const struct judge_term *term,
                                               const struct judge_line *line)
{
    for (const struct judge_term *higher = term + 1; higher < j->terms + j->count; higher++) {
        if (higher->first.round + 1 < line->round) {
            return &higher->first;
        }
    }
    return NULL;
}

/* Whether a late `work` may report an effect that was in time, because its step was blocked. */
static bool is_forgiven(const struct judge_term *term, const struct judge_line *line,
                        const struct judge_line *overtaker)
{
    const uint64_t write_round = overtaker->write_rounds[line->instance];
    const bool was_writing = write_round + 1 >= overtaker->round;

    if (term->late_count > 1) {
        return false;
    }
    if (was_writing) {
        return true;
    }
    if (term->last.verb == JUDGE_NO_LINE) {
        return line->blocked_round >= overtaker->round;
    }
    return line->blocked_round >= term->last.round;
}

static bool check_lateness(struct judge *j, struct judge_term *term, const struct judge_line *line)
{
    const struct judge_line *overtaker = find_overtaker(j, term, line);
    const char *who = judge_instance_name(line->instance);

    if (overtaker == NULL) {
        return true;
    }
    term->late[term->late_count++] = *line;
    if (line->verb == JUDGE_WORK && !is_forgiven(term, line, overtaker)) {
        set_finding(j, JUDGE_OVERLAP,
                    "%s did a step with token %" PRIu64 " after token %" PRIu64 " had begun", who,
                    line->token, overtaker->token);
    } else if (term->late_count > JUDGE_LATE_MAX) {
        set_finding(j, JUDGE_ZOMBIE, "%s keeps trying with the old token %" PRIu64, who,
                    line->token);
    } else {
        return true;
    }
    judge_cite(&j->finding, overtaker);
    for (unsigned i = 0; i < term->late_count; i++) {
        judge_cite(&j->finding, &term->late[i]);
    }
    return false;
}

/* Whether steps were certainly skipped between two lines. Without `try`, one step may have been
 * done and not reported. */
static bool check_skip(struct judge *j, int64_t reach, const struct judge_line *previous,
                       const struct judge_line *line)
{
    const int64_t unreported = j->has_tries ? 0 : 1;

    if (line->position <= reach + unreported + 1) {
        return false;
    }
    if (line->lossy_round > previous->round) {
        j->has_doubtful_skip = true;
        return false;
    }
    return true;
}

static bool goes_back(const struct judge *j, const struct judge_line *done,
                      const struct judge_line *line)
{
    return line->position <= done->position - j->repeat;
}

static void refuse_position(struct judge *j, const struct judge_line *done,
                            const struct judge_line *line)
{
    set_finding(j, JUDGE_POSITION,
                "the work was done up to %" PRId64 ", but %s continued at %" PRId64, done->position,
                judge_instance_name(line->instance), line->position);
    judge_cite(&j->finding, done);
    judge_cite(&j->finding, line);
}

/* A retry repeats one step, perhaps many times. A second worker repeats every step. */
static void check_doubling(struct judge *j, struct judge_term *term, const struct judge_line *line)
{
    if (line->position > term->highest) {
        if (!term->has_repeat) {
            term->doubled = 0;
        }
        term->highest = line->position;
        term->has_repeat = false;
    } else if (!term->has_repeat) {
        term->has_repeat = true;
        term->doubled++;
    }
    if (term->doubled > JUDGE_DOUBLED_MAX) {
        set_finding(j, JUDGE_POSITION, "%s does its steps twice with token %" PRIu64,
                    judge_instance_name(line->instance), line->token);
        judge_cite(&j->finding, &term->last_work);
        judge_cite(&j->finding, line);
    }
}

static void check_position(struct judge *j, struct judge_term *term, const struct judge_line *line)
{
    bool is_gap = false;

    if (term->reach != JUDGE_NO_POSITION) {
        is_gap = check_skip(j, term->reach, &term->last, line);
    }
    if (line->verb == JUDGE_WORK && has_position(&term->last_work)) {
        j->has_positions |= line->position > term->last_work.position;
        if (is_gap || goes_back(j, &term->last_work, line)) {
            refuse_position(j, &term->last_work, line);
            return;
        }
    }
    if (line->verb == JUDGE_WORK) {
        check_doubling(j, term, line);
    }
    if (!is_gap || line->verb == JUDGE_WORK) {
        term->reach = MAX(term->reach, line->position);
    }
}

/* A logger with two handlers prints each line twice: plain, and in JSON or logfmt. */
static bool is_copy(const struct judge_term *term, const struct judge_line *line)
{
    const bool is_equal = line->verb == term->last.verb && line->position == term->last.position;

    return is_equal && line->is_quoted != term->last.is_quoted && !term->has_copy;
}

void judge_take(struct judge *j, const struct judge_line *line)
{
    struct judge_term *term;

    if (j->finding.rule != JUDGE_NO_RULE) {
        return;
    }
    term = enter_term(j, line);
    if (term == NULL) {
        return;
    }
    if (term->first.instance != line->instance) {
        set_finding(j, JUDGE_OVERLAP, "both instances use token %" PRIu64, line->token);
        judge_cite(&j->finding, &term->last);
        judge_cite(&j->finding, line);
        return;
    }
    term->has_copy = is_copy(term, line);
    if (term->has_copy) {
        return;
    }
    if (line->verb == JUDGE_TRY) {
        j->has_tries = has_position(line);
    }
    if (check_lateness(j, term, line) && has_position(line)) {
        check_position(j, term, line);
    }
    term->last = *line;
    if (line->verb == JUDGE_TRY) {
        term->tries++;
        return;
    }
    if (term->steps == 0) {
        term->first_work = *line;
    }
    term->last_work = *line;
    term->steps++;
    j->has_worked[line->instance] = true;
}

void judge_check_handovers(struct judge *j)
{
    const struct judge_line *done = NULL;
    int64_t reach = 0;

    for (unsigned i = 0; i < j->count && j->finding.rule == JUDGE_NO_RULE; i++) {
        const struct judge_term *term = &j->terms[i];

        if (done != NULL && has_position(&term->first_work)) {
            const struct judge_line *start = j->has_tries ? &term->first : &term->first_work;
            const bool is_gap = check_skip(j, reach, done, start);

            if (is_gap || goes_back(j, done, &term->first_work)) {
                refuse_position(j, done, &term->first_work);
            }
        }
        if (has_position(&term->last_work)) {
            done = &term->last_work;
        }
        reach = MAX(reach, term->reach);
    }
}
