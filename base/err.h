/*
 * err.h - the error codes of the whole program, from one table (err.def).
 *
 * Functions that can fail return enum err, ERR_OK (0) on success. On failure their ret_ arguments
 * are unchanged. Codes of libraries are translated where the library is called.
 */
#ifndef CALLSIGN_BASE_ERR_H
#define CALLSIGN_BASE_ERR_H

enum err {
#define ERR_X(name, class, status, code, text) ERR_##name,
#include "err.def"
#undef ERR_X
    ERR_N /* number of codes */
};

/* What a caller may conclude from an outcome; see err.def. */
enum err_class {
    ERR_CLASS_OK,
    ERR_CLASS_CALLER,
    ERR_CLASS_DEFINITE,
    ERR_CLASS_UNKNOWN,
    ERR_CLASS_BROKEN,
};

/* Returns a readable description. Never NULL; static memory. */
const char *err_text(enum err e);

/* The stable code for a response, such as "process_not_found". Never NULL. */
const char *err_code(enum err e);

enum err_class err_class(enum err e);

/* The HTTP status of the response; 0 for an outcome that never reaches HTTP. */
int err_http_status(enum err e);

#endif
