/*
 * A guest of lunatic that takes short turns, some of which end with a trap. It prints the lines of
 * main.go, with the time of day. It has no libc.
 */
#include <stddef.h>
#include <stdint.h>

#define IMPORT(module, name) __attribute__((import_module(module), import_name(name)))
#define EXPORT(name)         __attribute__((export_name(name)))

/* As in main.go. */
enum { STEP_MS = 20, STEPS_N = 5, FAILURE_PERCENT = 40, REST_MS_MAX = 1500 };

/* tests/lunatic/guest.c explains these. */
enum { GAP_NS = 200000000, KILL_MS = 500, SAME = -1, CLOCK_DAY = 0 };

struct guest_output {
    char *text;
    uint32_t len;
};

IMPORT("lunatic::process", "spawn")
uint32_t spawn_here(int64_t link, int64_t config, int64_t module, const char *function,
                    uint32_t function_len, const uint8_t *params, uint32_t params_len,
                    uint64_t *id);
IMPORT("lunatic::process", "exists") uint32_t process_exists(uint64_t id);
IMPORT("lunatic::process", "sleep_ms") void pause_ms(uint64_t ms);
IMPORT("lunatic::registry", "lead") uint64_t registry_lead(const char *name, uint32_t len);
IMPORT("wasi_snapshot_preview1", "fd_write")
int32_t fd_write(int32_t fd, const struct guest_output *pieces, uint32_t count, uint32_t *written);
IMPORT("wasi_snapshot_preview1", "clock_time_get")
int32_t clock_time(int32_t clock, uint64_t precision, uint64_t *ns);

static uint64_t day_ns(void)
{
    uint64_t ns = 0;

    clock_time(CLOCK_DAY, 1, &ns);
    return ns;
}

static void add_text(struct guest_output *out, const char *text)
{
    while (*text != '\0') {
        out->text[out->len++] = *text++;
    }
}

static void add_number(struct guest_output *out, uint64_t number)
{
    char digits[22];
    char *at = digits + sizeof(digits) - 1;

    *at = '\0';
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number != 0);
    *--at = ' ';
    add_text(out, at);
}

static void print_event(const char *event, uint64_t token, uint64_t time_ns)
{
    char text[128];
    struct guest_output out = {text, 0};
    uint32_t written;

    add_text(&out, event);
    add_number(&out, token);
    add_number(&out, time_ns);
    add_text(&out, " reported 0\n");
    fd_write(1, &out, 1, &written);
}

EXPORT("turn") void take_turn(void)
{
    const uint64_t token = registry_lead("reported", 8);
    uint64_t last_ns = day_ns();

    for (int i = 0; i < STEPS_N; i++) {
        const uint64_t time_ns = day_ns();
        const uint64_t wait_ms = time_ns - last_ns > GAP_NS ? KILL_MS : STEP_MS;

        pause_ms(wait_ms);
        print_event("works", token, time_ns);
        last_ns = time_ns + wait_ms * 1000000;
    }
    if (day_ns() / 1000 % 100 < FAILURE_PERCENT) {
        print_event("fails", token, day_ns());
        __builtin_trap();
    }
    print_event("succeeds", token, day_ns());
}

EXPORT("_start") void take_turns(void)
{
    uint64_t id;

    while (spawn_here(0, SAME, SAME, "turn", 4, NULL, 0, &id) == 0) {
        while (process_exists(id)) {
            pause_ms(STEP_MS);
        }
        pause_ms(day_ns() / 1000 % REST_MS_MAX);
    }
    __builtin_trap();
}
