#include "client/c/token_file.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

static char path[] = "/tmp/test_token_file_XXXXXX";
static char token[TOKEN_FILE_MAX];

static const char *read_bytes(const char *bytes, size_t len)
{
    FILE *file = fopen(path, "w");

    assert_non_null(file);
    assert_int_equal(fwrite(bytes, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
    return token_file_read(path, token);
}

/* Files as editors, Windows programs and other tools write them. */
static void finds_the_token(void **state)
{
    static const char *const texts[] = {
        "callsign_x-1",
        "callsign_x-1\n",
        "callsign_x-1\nthe second line\n",
        "callsign_x-1\r\n",
        "\xef\xbb\xbf"
        "callsign_x-1\r\n",
        "\n  callsign_x-1 \t\n",
        "# for alice\ncallsign_x-1   # until May\n",
        "\"callsign_x-1\"\n",
        "Authorization: Bearer callsign_x-1\n",
        "bearer callsign_x-1\n",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const char *wrong = read_bytes(texts[i], strlen(texts[i]));

        if (wrong != NULL || strcmp(token, "callsign_x-1") != 0) {
            fail_msg("%s: %s", texts[i], wrong != NULL ? wrong : token);
        }
    }
}

static void says_what_is_wrong(void **state)
{
    static const char utf16[] = "\xff\xfe"
                                "c\0a\0\r\0\n\0";

    (void)state;
    assert_string_equal(read_bytes("", 0), "has no token");
    assert_string_equal(read_bytes("\n# nothing\n", 11), "has no token");
    assert_non_null(strstr(read_bytes("alice admin 0123\n", 17), "callsignd --tokens"));
    assert_non_null(strstr(read_bytes(utf16, sizeof(utf16) - 1), "UTF-16"));
    assert_string_equal(token_file_read("/nonexistent", token), strerror(ENOENT));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_the_token),
        cmocka_unit_test(says_what_is_wrong),
    };
    int fd = mkstemp(path);
    int failed;

    if (fd < 0) {
        return 1;
    }
    (void)close(fd);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    (void)unlink(path);
    return failed;
}
