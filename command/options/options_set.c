#include "command/options/options.h"

bool options_set_has(const struct options_set *set, enum options_command command)
{
    return set->is_listed[command] != set->is_inverted;
}

void options_set_add(struct options_set *set, enum options_command command)
{
    set->is_listed[command] = !set->is_inverted;
}

unsigned options_set_count(const struct options_set *set)
{
    unsigned count = 0;

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(set, i)) {
            count++;
        }
    }
    return count;
}

bool options_set_is_empty(const struct options_set *set)
{
    return options_set_count(set) == 0;
}

bool options_set_is_all(const struct options_set *set)
{
    return options_set_count(set) == OPTIONS_COMMANDS_N;
}

bool options_set_is_only(const struct options_set *set, enum options_command command)
{
    return options_set_has(set, command) && options_set_count(set) == 1;
}

bool options_set_includes(const struct options_set *set, const struct options_set *part)
{
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(part, i) && !options_set_has(set, i)) {
            return false;
        }
    }
    return true;
}

bool options_set_equals(const struct options_set *a, const struct options_set *b)
{
    return options_set_includes(a, b) && options_set_includes(b, a);
}

struct options_set options_set_intersect(const struct options_set *a, const struct options_set *b)
{
    struct options_set both = {0};

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(a, i) && options_set_has(b, i)) {
            options_set_add(&both, i);
        }
    }
    return both;
}
