# callsign: one non-recursive makefile, with a local.am for each top-level directory.
#
# Lists are alphabetical, one file a line. A list ends in $(NULL), so that adding a line never
# touches another. tools/lint checks which layer may use which.

NULL =
ACLOCAL_AMFLAGS = -I m4

AM_CPPFLAGS = \
	-include $(top_builddir)/build_config.h \
	-I$(top_srcdir)/src \
	-I$(top_srcdir) \
	$(CALLSIGN_CPPFLAGS)
AM_CFLAGS = \
	$(CALLSIGN_CFLAGS) \
	$(RAFT_CFLAGS) $(UV_CFLAGS) $(MHD_CFLAGS) $(GNUTLS_CFLAGS) $(CURL_CFLAGS) \
	$(CMOCKA_CFLAGS) $(JANSSON_CFLAGS)
AM_LDFLAGS = $(CALLSIGN_LDFLAGS)
# Of what calls a replica, never of the daemon.
CLIENT_LIBS = $(CURL_LIBS)

bin_PROGRAMS =
sbin_PROGRAMS =
noinst_PROGRAMS =
noinst_LIBRARIES =
check_PROGRAMS =
check_SCRIPTS =
EXTRA_PROGRAMS =
TESTS =
EXTRA_DIST =
CLEANFILES =

include base/local.am
include web/local.am
include src/local.am
include raft_fsm/local.am
include http/local.am
include client/local.am
include consul/local.am
include command/local.am
include tests/local.am
include tools/local.am
include docs/local.am
include deploy/local.am

# --- Distribution ------------------------------------------------------------

EXTRA_DIST += \
	.clang-format \
	.clang-tidy \
	.dockerignore \
	.python-version \
	CHANGELOG.md \
	CONTRIBUTING.md \
	LICENSE \
	SECURITY.md \
	autogen.sh \
	bench \
	lunatic \
	mkdocs.yml \
	quickstart \
	tests/drill \
	tests/services \
	$(NULL)

# Folders that no build writes to go in whole, except for keys and what Python and cargo left in them.
# The script `check` is copied here because in EXTRA_DIST its name would mean the target: each archive
# would run all tests.
dist-hook:
	cp -p $(srcdir)/check $(distdir)
	find $(distdir) \( -name __pycache__ -o -name target -o -name secrets -o -name '*.key' \
	    -o -name '*.token' \) -prune -exec rm -rf {} +

AM_DISTCHECK_CONFIGURE_FLAGS = --enable-werror RAFT_DIR='$(RAFT_PREFIX)'
