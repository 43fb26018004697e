/*
 * words.h - splits lines into words, with the quoting of a POSIX shell and without its expansions.
 *
 * Threads: any. Memory: none; the words replace the text.
 */
#ifndef CALLSIGN_COMMAND_WORDS_H
#define CALLSIGN_COMMAND_WORDS_H

enum { WORDS_MAX = 16 }; /* an operation of a batch with all its options has 11 */

struct words_input {
    char *rest;    /* NULL after the last line */
    unsigned line; /* the number of the line in which `rest` begins */
};

struct words {
    char *at[WORDS_MAX];
    int count;
    /* The number of words before the first one that begins with an unquoted #. The caller decides
     * whether the others are a comment, because a name may begin with #. */
    int before_comment;
};

/* Splits the next line, which continues after a line feed that is quoted or escaped. Returns NULL,
 * or what is wrong; then `in` and *ret_words are undefined. */
const char *words_split(struct words_input *in, struct words *ret_words);

#endif
