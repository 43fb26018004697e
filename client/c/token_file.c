#include "client/c/token_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/plaintext.h"
#include "client/c/text.h"

/* Removes `word` from the beginning of the text, whatever its case, with the blanks behind it. */
static char *skip_word(char *text, const char *word)
{
    size_t len = strlen(word);

    if (strncasecmp(text, word, len) != 0) {
        return text;
    }
    return text + len + strspn(text + len, " \t");
}

/* Finds the token in the text and moves it to the beginning. Returns NULL, or what is wrong. */
static const char *find_token(char *text)
{
    char *rest = text;
    char *line = plaintext_trim(strsep(&rest, "\n"));
    const char *wrong;

    while (rest != NULL && (line[0] == '\0' || line[0] == '#')) {
        line = plaintext_trim(strsep(&rest, "\n"));
    }
    line = skip_word(skip_word(line, "authorization:"), "bearer "); /* a header file for curl */
    wrong = plaintext_unquote(line, true);
    if (wrong != NULL) {
        return wrong;
    }
    if (line[0] == '\0' || !text_is_line(line)) {
        return "has no token";
    }
    if (strpbrk(line, " \t") != NULL) {
        return "has more than a token; is this the list for callsignd --tokens?";
    }
    memmove(text, line, strlen(line) + 1);
    return NULL;
}

const char *token_file_read(const char *path, char ret_token[TOKEN_FILE_MAX])
{
    FILE *file = fopen(path, "re");
    const char *wrong = NULL;
    size_t len;

    if (file == NULL) {
        return strerror(errno);
    }
    len = fread(ret_token, 1, TOKEN_FILE_MAX - 1, file);
    ret_token[len] = '\0';
    if (ferror(file) != 0) {
        wrong = strerror(errno);
    }
    (void)fclose(file);
    if (wrong != NULL) {
        return wrong;
    }
    wrong = plaintext_clean(ret_token, &len);
    if (wrong != NULL) {
        return wrong;
    }
    return find_token(ret_token);
}
