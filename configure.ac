AC_PREREQ([2.71])
AC_INIT([callsign], [0.13.0])
AC_CONFIG_SRCDIR([base/err.def])
AC_CONFIG_AUX_DIR([build-aux])
AC_CONFIG_MACRO_DIRS([m4])
# Not config.h: that is the daemon's own, src/daemon/config.h. Every file gets it by
# -include (Makefile.am), so that no header depends on who includes it first.
AC_CONFIG_HEADERS([build_config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects nostdinc no-define tar-ustar no-dist-gzip dist-xz -Wall])
AM_SILENT_RULES([yes])

AC_USE_SYSTEM_EXTENSIONS
AC_PROG_CC
AM_PROG_AR
LT_INIT
AC_CHECK_TOOL([OBJCOPY], [objcopy])
# Without automake's default u, which GNU ar in deterministic mode complains of.
AC_SUBST([ARFLAGS], [cr])
AC_PROG_AWK
AC_SYS_LARGEFILE
AC_REQUIRE_AUX_FILE([tap-driver.sh])

# --- Options -----------------------------------------------------------------

# CALLSIGN_OPTION(NAME, HELP): --enable-NAME, no by default.
AC_DEFUN([CALLSIGN_OPTION], [
AC_ARG_ENABLE([$1], [AS_HELP_STRING([--enable-$1], [$2])], [], [enable_$1=no])
])
CALLSIGN_OPTION([werror], [turn compiler warnings into errors])
CALLSIGN_OPTION([debug], [compile the costly assertions (DCHECK) in])
CALLSIGN_OPTION([asan], [build with AddressSanitizer])
CALLSIGN_OPTION([ubsan], [build with UndefinedBehaviorSanitizer])
CALLSIGN_OPTION([tsan], [build with ThreadSanitizer])
CALLSIGN_OPTION([coverage], [build for a coverage report (make coverage)])
CALLSIGN_OPTION([fuzz], [build the fuzz targets, with clang's libFuzzer])
AC_ARG_ENABLE([tests],
    [AS_HELP_STRING([--disable-tests], [build without the tests and what only they need])],
    [], [enable_tests=yes])

AS_IF([test "$enable_tsan" = yes && test "$enable_asan" = yes],
    [AC_MSG_ERROR([--enable-tsan and --enable-asan exclude each other])])
AS_IF([test "$enable_fuzz" = yes && test "$enable_tests" = no],
    [AC_MSG_ERROR([--enable-fuzz needs the tests: drop --disable-tests])])

# --- What the programs stand on ----------------------------------------------

PKG_PROG_PKG_CONFIG
AS_IF([test -z "$PKG_CONFIG"], [AC_MSG_ERROR([pkg-config is missing])])

# CALLSIGN_NEEDS(VARIABLE, MODULE, DEBIAN PACKAGE)
AC_DEFUN([CALLSIGN_NEEDS], [
PKG_CHECK_MODULES([$1], [$2], [],
    [AC_MSG_ERROR([$2 is missing or too old: run tools/install-deps build, dnl
install Debian's $3, or see "Without root" in docs/install.md])])
])
CALLSIGN_RAFT
CALLSIGN_NEEDS([UV], [libuv >= 1.44], [libuv1-dev])
CALLSIGN_NEEDS([MHD], [libmicrohttpd >= 0.9.75], [libmicrohttpd-dev])
CALLSIGN_NEEDS([GNUTLS], [gnutls >= 3.7], [libgnutls28-dev])
CALLSIGN_NEEDS([CURL], [libcurl >= 7.88], [libcurl4-gnutls-dev or libcurl4-openssl-dev])

AC_DEFUN([CALLSIGN_TEST_NEEDS], [
PKG_CHECK_MODULES([$1], [$2], [],
    [AC_MSG_ERROR([$2 is missing, which the tests need: install Debian's $3, dnl
run tools/install-deps test, or configure with --disable-tests])])
])
AS_IF([test "$enable_tests" = yes], [
    CALLSIGN_TEST_NEEDS([CMOCKA], [cmocka >= 1.1.5], [libcmocka-dev])
    # cmocka 2 deprecates assert_in_range, but 1.1 lacks its successors. 2.0.1 misspells the macro.
    AS_VAR_APPEND([CMOCKA_CFLAGS], [" -DCMOCKA_DISABLE_DEPRECATION_WARNINGS"])
    AS_VAR_APPEND([CMOCKA_CFLAGS], [" -DCMOCKA_DISABLE_DEPRECTATION_WARNINGS"])
    CALLSIGN_TEST_NEEDS([JANSSON], [jansson >= 2.13], [libjansson-dev])
], [AC_MSG_NOTICE([--disable-tests: make check will run no tests])])

AC_SEARCH_LIBS([pthread_create], [pthread], [],
    [AC_MSG_ERROR([POSIX threads are missing])])

# --- Flags -------------------------------------------------------------------
# They go into variables of our own, so that CFLAGS and LDFLAGS stay the
# user's.

CALLSIGN_CFLAGS=
CALLSIGN_CPPFLAGS=
CALLSIGN_LDFLAGS=
CALLSIGN_LIB_LDFLAGS=

# Debian 12 builds its packages with GCC 12, which knows C23 only by the name of its draft.
CALLSIGN_CC_FLAGS([CALLSIGN_CFLAGS], [-std=c23])
AS_IF([test -z "$CALLSIGN_CFLAGS"], [CALLSIGN_CC_FLAGS([CALLSIGN_CFLAGS], [-std=c2x])])
CALLSIGN_CC_FLAGS([CALLSIGN_CFLAGS], [dnl
-Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wpointer-arith dnl
-Wcast-align -Wwrite-strings -Wvla -Wformat=2 -Wformat-security -Wundef -Wdate-time])
AS_IF([test "$enable_werror" = yes], [AS_VAR_APPEND([CALLSIGN_CFLAGS], [" -Werror"])])
AS_IF([test "$enable_debug" = yes],
    [AC_DEFINE([CALLSIGN_DEBUG], [1], [Compile DCHECK in.])])

sanitizers=
AS_IF([test "$enable_asan" = yes], [AS_VAR_APPEND([sanitizers], [",address"])])
AS_IF([test "$enable_ubsan" = yes], [AS_VAR_APPEND([sanitizers], [",undefined"])])
AS_IF([test "$enable_tsan" = yes], [AS_VAR_APPEND([sanitizers], [",thread"])])
AS_IF([test "$enable_fuzz" = yes], [AS_VAR_APPEND([sanitizers], [",fuzzer-no-link"])])
sanitizers=${sanitizers#,}
AS_IF([test -n "$sanitizers"], [
    AC_MSG_CHECKING([whether $CC takes -fsanitize=$sanitizers])
    saved_CFLAGS=$CFLAGS
    CFLAGS="$CFLAGS -fsanitize=$sanitizers"
    AC_LINK_IFELSE([AC_LANG_PROGRAM([], [])], [AC_MSG_RESULT([yes])],
        [AC_MSG_RESULT([no])
         AC_MSG_ERROR([the compiler cannot do it; --enable-fuzz needs CC=clang])])
    CFLAGS=$saved_CFLAGS
    AS_VAR_APPEND([CALLSIGN_CFLAGS],
        [" -fsanitize=$sanitizers -fno-sanitize-recover=all -fno-omit-frame-pointer"])
    AS_VAR_APPEND([CALLSIGN_LDFLAGS], [" -fsanitize=$sanitizers"])
])

# Hardening. Sanitizers replace it: they intercept what it would check.
AS_IF([test -z "$sanitizers" && test "$enable_coverage" = no], [
    CALLSIGN_CC_FLAGS([CALLSIGN_CPPFLAGS], ["-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2"])
])
CALLSIGN_CC_FLAGS([CALLSIGN_CFLAGS], [-fPIE -fno-strict-overflow])
AS_IF([test -z "$sanitizers"], [
    CALLSIGN_CC_FLAGS([CALLSIGN_CFLAGS], [-fstack-protector-strong -fstack-clash-protection dnl
-fcf-protection])
])
CALLSIGN_LD_FLAGS([CALLSIGN_LDFLAGS], [-pie -Wl,-z,relro -Wl,-z,now -Wl,-z,noexecstack])
# A shared library is position independent by its nature, and must lack nothing.
CALLSIGN_LD_FLAGS([CALLSIGN_LIB_LDFLAGS], [-Wl,-z,relro -Wl,-z,now -Wl,-z,noexecstack])
AS_IF([test -z "$sanitizers"],
    [CALLSIGN_LD_FLAGS([CALLSIGN_LIB_LDFLAGS], [-Wl,--no-undefined])],
    [AS_VAR_APPEND([CALLSIGN_LIB_LDFLAGS], [" -fsanitize=$sanitizers"])])

AS_IF([test "$enable_coverage" = yes], [
    AS_VAR_APPEND([CALLSIGN_CFLAGS], [" --coverage -fprofile-update=atomic"])
    AS_VAR_APPEND([CALLSIGN_LDFLAGS], [" --coverage"])
    AS_VAR_APPEND([CALLSIGN_LIB_LDFLAGS], [" --coverage"])
])

AC_SUBST([CALLSIGN_CFLAGS])
AC_SUBST([CALLSIGN_CPPFLAGS])
AC_SUBST([CALLSIGN_LDFLAGS])
AC_SUBST([CALLSIGN_LIB_LDFLAGS])

AM_CONDITIONAL([TESTS_ENABLED], [test "$enable_tests" = yes])
AM_CONDITIONAL([FUZZ_ENABLED], [test "$enable_fuzz" = yes])
AM_CONDITIONAL([HARDENED], [test -z "$sanitizers" && test "$enable_coverage" = no])
AM_CONDITIONAL([COVERAGE_ENABLED], [test "$enable_coverage" = yes])

AC_CONFIG_FILES([Makefile])
AC_CONFIG_FILES([callsign.pc:client/c/callsign.pc.in])
AC_OUTPUT

AC_MSG_NOTICE([
    $PACKAGE_NAME $PACKAGE_VERSION
    compiler    $CC $CFLAGS
    our flags   $CALLSIGN_CPPFLAGS$CALLSIGN_CFLAGS
    linker      $LDFLAGS$CALLSIGN_LDFLAGS
    libraft     $raft_found
    sanitizers  ${sanitizers:-none}
    tests       $enable_tests, fuzz targets $enable_fuzz, coverage $enable_coverage])
