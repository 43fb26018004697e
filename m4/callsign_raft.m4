# CALLSIGN_RAFT
# Finds libraft 0.15, the only version for which the guard in src/consensus is verified
# (docs/decisions/0006-one-libraft.md). Takes the first of: RAFT_DIR, the system's library, the one
# that tools/get-libraft has unpacked. Sets RAFT_CFLAGS, RAFT_LIBS and CALLSIGN_RAFT_VERSION, and
# RAFT_UV_LIBS for programs that use raft_uv. Downloads nothing.
AC_DEFUN([CALLSIGN_RAFT], [
AC_REQUIRE([AC_CANONICAL_HOST])
AC_ARG_VAR([RAFT_DIR], [prefix of an installed libraft 0.15, which is linked statically])
AC_MSG_CHECKING([for libraft 0.15])
raft_advice="Run tools/install-deps build. Or build and install canonical/raft 0.15 with
--enable-static --with-pic, and configure with RAFT_DIR=ITS-PREFIX."
raft_dir=$RAFT_DIR
raft_version=`$PKG_CONFIG --modversion raft 2>/dev/null`
AS_CASE([$raft_dir:$raft_version],
    [:0.15.*], [],
    [:*], [AS_IF([test -d "$srcdir/build/libraft/$host_cpu"],
        [raft_dir=$srcdir/build/libraft/$host_cpu])])

AS_IF([test -n "$raft_dir"], [
    raft_archive=
    for raft_lib in "$raft_dir"/lib "$raft_dir"/lib64 "$raft_dir"/lib/"$host_cpu"-*; do
        AS_IF([test -f "$raft_lib/libraft.a" && test -f "$raft_lib/pkgconfig/raft.pc"],
            [raft_archive=`cd "$raft_lib" && pwd`/libraft.a; break])
    done
    AS_IF([test -z "$raft_archive" || test ! -f "$raft_dir/include/raft.h"], [
        AC_MSG_RESULT([no])
        AC_MSG_ERROR([$raft_dir lacks include/raft.h, lib/libraft.a or lib/pkgconfig/raft.pc.
$raft_advice])])
    raft_dir=`cd "$raft_dir" && pwd`
    raft_version=`sed -n 's/^Version: *//p' "$raft_lib/pkgconfig/raft.pc"`
    RAFT_CFLAGS="-isystem $raft_dir/include"
    RAFT_LIBS=$raft_archive
    RAFT_UV_LIBS=-llz4
], [
    RAFT_CFLAGS=`$PKG_CONFIG --cflags raft 2>/dev/null`
    RAFT_LIBS=`$PKG_CONFIG --libs raft 2>/dev/null`
])

raft_found="${raft_version:-none} in ${raft_dir:-the system}"
AC_MSG_RESULT([$raft_found])
AS_CASE([$raft_version],
    [0.15.*], [],
    [""], [AC_MSG_ERROR([libraft 0.15 is missing.
$raft_advice])],
    [AC_MSG_ERROR([found libraft $raft_found, but callsign is safe only with 0.15.
$raft_advice])])
AC_DEFINE_UNQUOTED([CALLSIGN_RAFT_VERSION], ["$raft_version"], [version of libraft at build time])
AC_SUBST([RAFT_CFLAGS])
AC_SUBST([RAFT_LIBS])
AC_SUBST([RAFT_UV_LIBS])
AC_SUBST([RAFT_PREFIX], [$raft_dir])
])
