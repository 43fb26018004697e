#include "client/c/net/numbering.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/text.h"

enum { HEADER_BYTES_MAX = 128 };

/* `numbers` has the number and the floor. */
static void assert_header(struct numbering_call *call, const char *numbers)
{
    char expected[HEADER_BYTES_MAX];
    struct text_buf out;

    (void)snprintf(expected, sizeof(expected), "Callsign-Writer: %s %s\r\n", call->numbering->id,
                   numbers);
    text_init(&out, HEADER_BYTES_MAX);
    numbering_put_header(call, &out);
    assert_string_equal(text_string(&out), expected);
    text_fini(&out);
}

static void abandon_new_call(struct numbering *n)
{
    struct numbering_call call;

    numbering_begin(n, true, &call);
    numbering_end(&call, NUMBERING_UNDECIDED);
}

static void each_client_has_its_own_id(void **state)
{
    struct numbering first, second;

    (void)state;
    numbering_init(&first);
    numbering_init(&second);
    assert_int_equal(strspn(first.id, "0123456789abcdef"), NUMBERING_ID_DIGITS);
    assert_string_not_equal(first.id, second.id);
    numbering_fini(&first);
    numbering_fini(&second);
}

static void an_abandoned_call_passes_only_earlier_ones(void **state)
{
    struct numbering_call earlier, abandoned, later;
    struct numbering n;

    (void)state;
    numbering_init(&n);
    numbering_begin(&n, true, &earlier);
    numbering_begin(&n, true, &abandoned);
    numbering_begin(&n, true, &later);
    assert_header(&earlier, "1 0");
    numbering_end(&abandoned, NUMBERING_UNDECIDED);
    assert_true(numbering_has_passed(&n, numbering_current(&earlier)));
    assert_false(numbering_has_passed(&n, numbering_current(&later)));
    assert_header(&later, "3 3");
    assert_header(&earlier, "4 3");
    numbering_fini(&n);
}

static void a_slow_call_stays_ahead_of_abandoned_ones(void **state)
{
    struct numbering_call slow, slower, next;
    struct numbering n;

    (void)state;
    numbering_init(&n);
    numbering_begin(&n, true, &slower);
    numbering_begin(&n, true, &slow);
    abandon_new_call(&n);
    numbering_note_superseded(&slower);
    assert_header(&slower, "1048580 4");
    for (unsigned i = 0; i < 1000; i++) {
        abandon_new_call(&n);
    }
    assert_header(&slower, "1048580 1005");

    /* The floor follows the new number of an abandoned call, and the next lead is larger. */
    numbering_note_superseded(&slow);
    assert_header(&slow, "1049581 1005");
    numbering_end(&slow, NUMBERING_UNDECIDED);
    numbering_note_superseded(&slower);
    assert_header(&slower, "3146734 1049582");
    numbering_begin(&n, true, &next);
    assert_header(&next, "1049583 1049582");
    numbering_fini(&n);
}

static void a_decided_call_passes_no_running_one_with_a_key(void **state)
{
    struct numbering_call keyless, first, second, decided, next;
    struct numbering n;

    (void)state;
    numbering_init(&n);
    numbering_begin(&n, false, &keyless);
    numbering_begin(&n, true, &first);
    numbering_begin(&n, true, &second);
    numbering_begin(&n, true, &decided);
    numbering_end(&decided, NUMBERING_DECIDED);
    assert_header(&second, "3 2");
    numbering_end(&first, NUMBERING_SETTLED);
    assert_header(&second, "3 3");
    numbering_end(&second, NUMBERING_SETTLED);
    numbering_begin(&n, true, &next);
    assert_header(&next, "5 5");
    numbering_fini(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_client_has_its_own_id),
        cmocka_unit_test(an_abandoned_call_passes_only_earlier_ones),
        cmocka_unit_test(a_slow_call_stays_ahead_of_abandoned_ones),
        cmocka_unit_test(a_decided_call_passes_no_running_one_with_a_key),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
