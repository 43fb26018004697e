# callsign: one non-recursive makefile.
#
# Lists are alphabetical, one file a line, one section per folder. A list ends
# in $(NULL), so that adding a line never touches another. The convenience
# libraries are the layers of the house: what a program or a test links is
# what it may use.

NULL =
ACLOCAL_AMFLAGS = -I m4

AM_CPPFLAGS = \
	-include $(top_builddir)/build_config.h \
	-I$(top_srcdir)/src \
	-I$(top_srcdir)/raft_fsm \
	-I$(top_srcdir) \
	$(CALLSIGN_CPPFLAGS)
AM_CFLAGS = \
	$(CALLSIGN_CFLAGS) \
	$(RAFT_CFLAGS) $(UV_CFLAGS) $(MHD_CFLAGS) $(GNUTLS_CFLAGS) $(CURL_CFLAGS) \
	$(CMOCKA_CFLAGS) $(JANSSON_CFLAGS)
AM_LDFLAGS = $(CALLSIGN_LDFLAGS)
# Of what calls a replica, never of the daemon.
CLIENT_LIBS = $(CURL_LIBS) $(HTTP_PARSER_LIBS)

bin_PROGRAMS =
sbin_PROGRAMS =
noinst_PROGRAMS =
check_PROGRAMS =
check_SCRIPTS =
EXTRA_PROGRAMS =
TESTS =
EXTRA_DIST =
CLEANFILES =

# --- src/base: libc only -----------------------------------------------------

noinst_LIBRARIES = libbase.a libfsm.a libreplica.a libstorage.a libhttp.a

libbase_a_SOURCES = \
	src/base/address.c \
	src/base/address.h \
	src/base/buf.c \
	src/base/buf.h \
	src/base/check.c \
	src/base/check.h \
	src/base/clock.c \
	src/base/clock.h \
	src/base/codec.h \
	src/base/crc32c.c \
	src/base/crc32c.h \
	src/base/decimal.c \
	src/base/decimal.h \
	src/base/err.c \
	src/base/err.def \
	src/base/err.h \
	src/base/file.c \
	src/base/file.h \
	src/base/file_write.c \
	src/base/hex.c \
	src/base/hex.h \
	src/base/histogram.c \
	src/base/histogram.h \
	src/base/issuer.h \
	src/base/json_token.c \
	src/base/json_token.h \
	src/base/list.h \
	src/base/listen.c \
	src/base/listen.h \
	src/base/log.c \
	src/base/log.h \
	src/base/mem.c \
	src/base/mem.h \
	src/base/plaintext.c \
	src/base/plaintext.h \
	src/base/recent.c \
	src/base/recent.h \
	src/base/redact.c \
	src/base/redact.h \
	src/base/resolver.c \
	src/base/resolver.h \
	src/base/standard.c \
	src/base/standard.h \
	src/base/thread.c \
	src/base/thread.h \
	src/base/utf8.c \
	src/base/utf8.h \
	src/base/wakeup.c \
	src/base/wakeup.h \
	$(NULL)

# --- raft_fsm: the state machine, on base ------------------------------------

libfsm_a_SOURCES = $(registry_sources) \
	raft_fsm/fsm.c \
	raft_fsm/fsm.h \
	raft_fsm/table/slab.c \
	raft_fsm/table/slab.h \
	$(NULL)
registry_sources = \
	raft_fsm/authority.c \
	raft_fsm/authority.h \
	raft_fsm/claims.c \
	raft_fsm/claims.h \
	raft_fsm/claims_internal.h \
	raft_fsm/claims_view.c \
	raft_fsm/command.c \
	raft_fsm/command.h \
	raft_fsm/command_claim.c \
	raft_fsm/command_claim.h \
	raft_fsm/command_control.c \
	raft_fsm/command_control.h \
	raft_fsm/command_items.c \
	raft_fsm/command_items.h \
	raft_fsm/command_name.c \
	raft_fsm/command_name.h \
	raft_fsm/command_node.c \
	raft_fsm/command_node.h \
	raft_fsm/command_origin.c \
	raft_fsm/command_origin.h \
	raft_fsm/command_restore.c \
	raft_fsm/command_restore.h \
	raft_fsm/command_scope.c \
	raft_fsm/command_scope.h \
	raft_fsm/control.c \
	raft_fsm/control.h \
	raft_fsm/feature.c \
	raft_fsm/feature.def \
	raft_fsm/feature.h \
	raft_fsm/history.c \
	raft_fsm/history.h \
	raft_fsm/keys.c \
	raft_fsm/keys.h \
	raft_fsm/marks.c \
	raft_fsm/marks.h \
	raft_fsm/modules.c \
	raft_fsm/modules.h \
	raft_fsm/nodes.c \
	raft_fsm/nodes.h \
	raft_fsm/origin.c \
	raft_fsm/origin.h \
	raft_fsm/registry.c \
	raft_fsm/registry.h \
	raft_fsm/registry_apply.c \
	raft_fsm/registry_batch.c \
	raft_fsm/registry_claims.c \
	raft_fsm/registry_claims.h \
	raft_fsm/registry_control.c \
	raft_fsm/registry_control.h \
	raft_fsm/registry_environments.c \
	raft_fsm/registry_environments.h \
	raft_fsm/registry_internal.h \
	raft_fsm/registry_nodes.c \
	raft_fsm/registry_nodes.h \
	raft_fsm/registry_room.c \
	raft_fsm/registry_room.h \
	raft_fsm/restore.c \
	raft_fsm/restore.h \
	raft_fsm/runtimes.c \
	raft_fsm/runtimes.h \
	raft_fsm/shares.c \
	raft_fsm/shares.h \
	raft_fsm/snapshot.c \
	raft_fsm/snapshot.h \
	raft_fsm/snapshot_internal.h \
	raft_fsm/snapshot_items.c \
	raft_fsm/snapshot_items.h \
	raft_fsm/snapshot_scan.c \
	raft_fsm/snapshot_scan.h \
	raft_fsm/table/record.h \
	raft_fsm/table/registry_hash.c \
	raft_fsm/table/registry_hash.h \
	raft_fsm/table/registry_heap.c \
	raft_fsm/table/registry_heap.h \
	raft_fsm/table/registry_tree.c \
	raft_fsm/table/registry_tree.h \
	raft_fsm/table/siphash.c \
	raft_fsm/table/siphash.h \
	raft_fsm/values.h \
	raft_fsm/verdict.c \
	raft_fsm/verdict.h \
	$(NULL)

# --- src: the replica, on raft_fsm and base ----------------------------------

libreplica_a_SOURCES = \
	src/consensus/consensus.c \
	src/consensus/consensus.h \
	src/consensus/consensus_change.c \
	src/consensus/consensus_heap.c \
	src/consensus/consensus_heap.h \
	src/consensus/consensus_mark.c \
	src/consensus/consensus_mark.h \
	src/consensus/consensus_room.c \
	src/consensus/consensus_room.h \
	src/consensus/consensus_stats.c \
	src/consensus/consensus_stats.h \
	src/consensus/logbound.c \
	src/consensus/logbound.h \
	src/consensus/logclock.c \
	src/consensus/logclock.h \
	src/consensus/proposal.h \
	src/consensus/raftio.c \
	src/consensus/raftio.h \
	src/consensus/raftio_gate.c \
	src/consensus/raftio_gate.h \
	src/consensus/raftio_guard.c \
	src/consensus/raftio_guard.h \
	src/consensus/raftio_guard_config.c \
	src/consensus/raftio_net.c \
	src/consensus/raftio_net.h \
	src/consensus/raftio_wire.c \
	src/consensus/raftio_wire.h \
	src/consensus/relay.c \
	src/consensus/relay.h \
	src/core/core.c \
	src/core/core.h \
	src/core/core_claims.c \
	src/core/core_claims.h \
	src/core/core_confirm.c \
	src/core/core_fill.c \
	src/core/core_heard.c \
	src/core/core_internal.h \
	src/core/core_lanes.c \
	src/core/core_lanes.h \
	src/core/core_links.c \
	src/core/core_list.c \
	src/core/core_list.h \
	src/core/core_nodelist.c \
	src/core/core_nodelist.h \
	src/core/core_nodes.c \
	src/core/core_reads.c \
	src/core/core_runtimes.c \
	src/core/core_runtimes.h \
	src/core/core_space.c \
	src/core/core_space.h \
	src/core/core_view.c \
	src/core/core_view.h \
	src/core/forward.c \
	src/core/forward.h \
	src/core/leases.c \
	src/core/leases.h \
	src/core/leases_ask.c \
	src/core/readgate.c \
	src/core/readgate.h \
	src/daemon/config.c \
	src/daemon/config.h \
	src/daemon/config_cluster.c \
	src/daemon/config_file.c \
	src/daemon/config_file.h \
	src/daemon/config_literal.c \
	src/daemon/config_literal.h \
	src/daemon/config_options.def \
	src/daemon/config_print.c \
	src/daemon/config_value.c \
	src/daemon/config_value.h \
	src/daemon/datadir.c \
	src/daemon/datadir.h \
	src/daemon/datadir_file.c \
	src/daemon/datadir_file.h \
	src/daemon/datadir_hosts.c \
	src/daemon/datadir_identity.c \
	src/daemon/datadir_identity.h \
	src/daemon/datadir_marker.c \
	src/daemon/datadir_presence.c \
	src/daemon/datadir_presence.h \
	src/daemon/notify.c \
	src/daemon/notify.h \
	src/daemon/replica.c \
	src/daemon/replica.h \
	src/daemon/replica_hosts.c \
	src/daemon/replica_identity.c \
	src/daemon/replica_internal.h \
	src/daemon/replica_members.c \
	src/daemon/replica_modules.c \
	src/daemon/replica_presence.c \
	src/daemon/replica_recover.c \
	src/daemon/replica_reload.c \
	src/daemon/replica_second.c \
	src/daemon/replica_signals.c \
	src/daemon/replica_start.c \
	src/daemon/replica_status.c \
	src/daemon/replica_strangers.c \
	src/membership/census.c \
	src/membership/census.h \
	src/membership/consent.c \
	src/membership/consent.h \
	src/membership/doubt.c \
	src/membership/doubt.h \
	src/membership/members.c \
	src/membership/members.h \
	src/membership/members_address.c \
	src/membership/members_address.h \
	src/membership/members_known.c \
	src/membership/members_known.h \
	src/membership/preamble.c \
	src/membership/preamble.h \
	src/membership/probation.c \
	src/membership/probation.h \
	src/modules/modfile.c \
	src/modules/modfile.h \
	src/modules/modstore.c \
	src/modules/modstore.h \
	src/modules/modstore_fetch.c \
	src/modules/modstore_internal.h \
	src/modules/modstore_jobs.c \
	src/peer/frame.c \
	src/peer/frame.h \
	src/peer/greeting.c \
	src/peer/greeting.h \
	src/peer/net.h \
	src/peer/peer.c \
	src/peer/peer.h \
	src/peer/peer_hello.c \
	src/peer/peer_hello.h \
	src/peer/peer_identity.c \
	src/peer/peer_in.c \
	src/peer/peer_internal.h \
	src/peer/peer_link.c \
	src/peer/peer_link.h \
	src/peer/peer_out.c \
	src/peer/peer_tls.c \
	src/peer/peer_tls.h \
	src/roster.c \
	src/roster.h \
	src/service.c \
	src/service.h \
	$(NULL)

# --- src/storage: the disk half of raft_io, on base alone ---------------------

libstorage_a_SOURCES = \
	src/storage/aio.c \
	src/storage/aio.h \
	src/storage/disk.c \
	src/storage/disk.h \
	src/storage/logfmt.c \
	src/storage/logfmt.h \
	src/storage/logscan.c \
	src/storage/logscan.h \
	src/storage/pair.c \
	src/storage/pair.h \
	src/storage/recovery.c \
	src/storage/recovery.h \
	src/storage/recovery_log.c \
	src/storage/recovery_log.h \
	src/storage/recovery_settle.c \
	src/storage/sector.c \
	src/storage/sector.h \
	src/storage/snapfile.c \
	src/storage/snapfile.h \
	src/storage/spare.c \
	src/storage/spare.h \
	src/storage/storage.c \
	src/storage/storage.h \
	src/storage/storage_inspect.c \
	src/storage/storage_loop.c \
	src/storage/storage_presence.c \
	src/storage/storage_snapshot.c \
	src/storage/storage_state.h \
	src/storage/storage_stats.c \
	src/storage/writer.c \
	src/storage/writer.h \
	src/storage/writer_aio.c \
	src/storage/writer_batch.c \
	src/storage/writer_batch.h \
	$(NULL)

# --- http: on service.h, raft_fsm's value types and base ---------------------

libhttp_a_SOURCES = \
	http/access.c \
	http/access.h \
	http/api/api.h \
	http/api/api_batch.c \
	http/api/api_claims.c \
	http/api/api_cluster.c \
	http/api/api_console.c \
	http/api/api_control.c \
	http/api/api_environments.c \
	http/api/api_health.c \
	http/api/api_list.c \
	http/api/api_members.c \
	http/api/api_modules.c \
	http/api/api_nodes.c \
	http/api/api_openapi.c \
	http/api/api_registry.c \
	http/api/api_snapshot.c \
	http/api/api_watch.c \
	http/attributes.c \
	http/attributes.h \
	http/auth.c \
	http/auth.h \
	http/backup.c \
	http/backup.h \
	http/condition.c \
	http/condition.h \
	http/config.h \
	http/console.h \
	http/control/bodies.c \
	http/control/bodies.h \
	http/control/caller.c \
	http/control/caller.h \
	http/control/control_thread.c \
	http/control/control_thread.h \
	http/control/node_call.c \
	http/control/node_call.h \
	http/control/node_name.c \
	http/control/node_name.h \
	http/control/node_token.c \
	http/control/node_token.h \
	http/control/nodelist.c \
	http/control/nodelist.h \
	http/control/sign.c \
	http/control/sign.h \
	http/cursor.c \
	http/cursor.h \
	http/entry.c \
	http/entry.h \
	http/head.c \
	http/head.h \
	http/json.c \
	http/json.h \
	http/json_ids.c \
	http/json_put.c \
	http/metrics.c \
	http/metrics.h \
	http/metrics_process.c \
	http/metrics_process.h \
	http/openapi.h \
	http/position.c \
	http/position.h \
	http/problem.c \
	http/problem.h \
	http/query.c \
	http/query.h \
	http/route.c \
	http/route.h \
	http/routes.c \
	http/routes.def \
	http/server/conn.c \
	http/server/conn.h \
	http/server/exchange.c \
	http/server/exchange.h \
	http/server/exchange_call.c \
	http/server/exchange_call.h \
	http/server/exchange_core.c \
	http/server/exchange_core.h \
	http/server/exchange_pool.c \
	http/server/exchange_pool.h \
	http/server/exchange_room.c \
	http/server/exchange_room.h \
	http/server/request.c \
	http/server/request.h \
	http/server/request_answer.c \
	http/server/request_answer.h \
	http/server/request_target.c \
	http/server/request_target.h \
	http/server/server.c \
	http/server/server.h \
	http/server/server_daemon.c \
	http/server/server_daemon.h \
	http/server/server_listeners.c \
	http/server/server_listeners.h \
	http/server/server_thread.c \
	http/server/server_thread.h \
	http/server/server_thread_load.c \
	http/server/tls.c \
	http/server/tls.h \
	http/site.c \
	http/site.h \
	http/token.c \
	http/token.h \
	http/upload.c \
	http/upload.h \
	http/uri.c \
	http/uri.h \
	http/watch/direct.c \
	http/watch/direct.h \
	http/watch/disconnect.c \
	http/watch/disconnect.h \
	http/watch/event.c \
	http/watch/event.h \
	http/watch/hub.c \
	http/watch/hub.h \
	http/watch/longpoll.c \
	http/watch/longpoll.h \
	http/watch/stream.c \
	http/watch/stream.h \
	http/watch/stream_queue.c \
	http/watch/stream_queue.h \
	http/watch/watcher.c \
	http/watch/watcher.h \
	http/watch/watches.c \
	http/watch/watches.h \
	http/watch/watchset.c \
	http/watch/watchset.h \
	http/write.c \
	http/write.h \
	$(NULL)

# What the daemon serves as it is: the API's description and the console.
console_files = \
	http/console/api.js \
	http/console/changes.js \
	http/console/charts.js \
	http/console/cluster.js \
	http/console/console.css \
	http/console/console.js \
	http/console/dom.js \
	http/console/index.html \
	http/console/log.js \
	http/console/nodes.js \
	http/console/registry.js \
	$(NULL)
nodist_libhttp_a_SOURCES = http/console.c http/openapi.c
CLEANFILES += http/console.c http/openapi.c
EXTRA_DIST += http/openapi.json $(console_files)
http/openapi.c: http/openapi.json tools/embed
	$(AM_V_GEN)$(MKDIR_P) http && $(srcdir)/tools/embed http/openapi.h \
	    openapi_json=$(srcdir)/http/openapi.json >$@.tmp && mv $@.tmp $@
http/console.c: $(console_files) tools/embed
	$(AM_V_GEN)$(MKDIR_P) http && $(srcdir)/tools/embed http/console.h \
	    $$(for file in $(console_files); do \
	        echo "console_$$(basename $$file | tr . _)=$(srcdir)/$$file"; done) \
	    >$@.tmp && mv $@.tmp $@

# --- callsignd: the daemon ---------------------------------------------------

sbin_PROGRAMS += callsignd
callsignd_SOURCES = src/main.c
callsignd_LDADD = libhttp.a libreplica.a libstorage.a libfsm.a libbase.a \
	$(RAFT_LIBS) $(MHD_LIBS) $(UV_LIBS) $(GNUTLS_LIBS)

# --- client: the library and the command --------------------------------------

# The registry for local mode. Its memory is that of client/local/local_heap.h.
noinst_LTLIBRARIES = libclient.la liblocal.la
liblocal_la_SOURCES = $(registry_sources) \
	src/base/buf.c \
	src/base/check.c \
	src/base/crc32c.c \
	src/base/err.c \
	$(NULL)
liblocal_la_CPPFLAGS = $(AM_CPPFLAGS) -Dfree=local_heap_free
# The linker leaves out what no call of the library needs, such as snapshots.
liblocal_la_CFLAGS = $(AM_CFLAGS) -ffunction-sections -fdata-sections
liblocal_la_LDFLAGS = $(CALLSIGN_LIB_LDFLAGS)

# Compiled once, for the library, the command and the tests.
libclient_la_SOURCES = \
	client/call.c \
	client/call.h \
	client/callsign.c \
	client/callsign.h \
	client/callsign_batch.c \
	client/callsign_claim.c \
	client/callsign_cluster.c \
	client/callsign_keeper.c \
	client/callsign_keeper_names.c \
	client/callsign_lead.c \
	client/callsign_list.c \
	client/callsign_member.c \
	client/callsign_node.c \
	client/callsign_watch.c \
	client/cancel.c \
	client/cancel.h \
	client/guest.c \
	client/guest.h \
	client/holdings.c \
	client/holdings.h \
	client/json_doc.c \
	client/json_doc.h \
	client/keeper.h \
	client/lease.c \
	client/lease.h \
	client/local/local.c \
	client/local/local.h \
	client/local/local_claim.c \
	client/local/local_heap.c \
	client/local/local_heap.h \
	client/local/local_mirror.c \
	client/local/local_mirror.h \
	client/local/local_node.c \
	client/local/local_read.c \
	client/local/local_state.h \
	client/local/local_watch.c \
	client/mark.c \
	client/mark.h \
	client/mirror/callsign_mirror.c \
	client/mirror/mirror.c \
	client/mirror/mirror.h \
	client/mirror/mirror_probe.c \
	client/mirror/mirror_probe.h \
	client/mirror/mirror_store.c \
	client/mirror/mirror_store.h \
	client/mirror/mirror_table.c \
	client/mirror/mirror_table.h \
	client/net/attempt.h \
	client/net/attempt_url.c \
	client/net/channel.c \
	client/net/channel.h \
	client/net/connection.c \
	client/net/connection.h \
	client/net/hedge.c \
	client/net/hedge.h \
	client/net/host.c \
	client/net/host.h \
	client/net/loopback.c \
	client/net/loopback.h \
	client/net/roundtrip.c \
	client/net/roundtrip.h \
	client/net/sse.c \
	client/net/sse.h \
	client/net/transport.c \
	client/net/transport.h \
	client/node_doc.c \
	client/node_doc.h \
	client/rivals.c \
	client/rivals.h \
	client/text.c \
	client/text.h \
	client/token_file.c \
	client/token_file.h \
	client/watch.c \
	client/watch.h \
	src/base/clock.c \
	src/base/clock.h \
	src/base/decimal.c \
	src/base/decimal.h \
	src/base/hex.c \
	src/base/hex.h \
	src/base/json_token.c \
	src/base/json_token.h \
	src/base/plaintext.c \
	src/base/plaintext.h \
	src/base/redact.c \
	src/base/redact.h \
	src/base/resolver.c \
	src/base/resolver.h \
	src/base/utf8.c \
	src/base/utf8.h \
	$(NULL)
# Its own objects of what libbase.a has too: those are not for a shared library.
libclient_la_CPPFLAGS = $(AM_CPPFLAGS)
libclient_la_LIBADD = liblocal.la
libclient_la_LDFLAGS = $(CALLSIGN_LIB_LDFLAGS)

# current:revision:age. Current goes up with each change of callsign.h, age with
# it unless something went away or changed its meaning, which sets age to 0.
lib_LTLIBRARIES = libcallsign.la
libcallsign_la_SOURCES =
libcallsign_la_LIBADD = libclient.la $(CLIENT_LIBS)
libcallsign_la_LDFLAGS = $(CALLSIGN_LIB_LDFLAGS) -version-info 1:0:1 -Wl,--gc-sections \
	-Wl,--version-script=$(srcdir)/client/libcallsign.map
libcallsign_la_DEPENDENCIES = libclient.la client/libcallsign.map
EXTRA_DIST += client/libcallsign.map

# What the map is for the shared library: the names inside are nobody's business,
# and may be those of the program that links the archive.
install-exec-hook:
	@test ! -f '$(DESTDIR)$(libdir)/libcallsign.a' || { cd '$(DESTDIR)$(libdir)' && \
	$(LD) -r -o libcallsign.o --whole-archive libcallsign.a && \
	$(OBJCOPY) --wildcard --keep-global-symbol='callsign_*' libcallsign.o && \
	rm libcallsign.a && $(AR) cr libcallsign.a libcallsign.o && rm libcallsign.o; }

include_HEADERS = client/callsign.h
pkginclude_HEADERS = client/guest.h
pkgconfigdir = $(libdir)/pkgconfig
pkgconfig_DATA = callsign.pc

# The command carries the library's objects in itself: it works wherever it is
# put, and in the build folder it is a program and not a wrapper.
noinst_LIBRARIES += libcommand.a
libcommand_a_SOURCES = \
	client/command/backup_file.c \
	client/command/backup_file.h \
	client/command/command.c \
	client/command/command.h \
	client/command/command_batch.c \
	client/command/command_cluster.c \
	client/command/command_env.c \
	client/command/command_group.c \
	client/command/command_lead.c \
	client/command/command_node.c \
	client/command/command_snapshot.c \
	client/command/command_state.h \
	client/command/descendants.c \
	client/command/descendants.h \
	client/command/doctor/command_doctor.c \
	client/command/doctor/doctor.h \
	client/command/doctor/doctor_cluster.c \
	client/command/doctor/doctor_credentials.c \
	client/command/doctor/doctor_judge.c \
	client/command/doctor/doctor_level.c \
	client/command/doctor/doctor_link.c \
	client/command/doctor/doctor_look.c \
	client/command/doctor/doctor_quorum.c \
	client/command/doctor/doctor_replica.c \
	client/command/doctor/doctor_shell.c \
	client/command/options.c \
	client/command/options.h \
	client/command/options_help.c \
	client/command/options_status.c \
	client/command/options_suggest.c \
	client/command/options_suggest.h \
	client/command/options_table.c \
	client/command/print.c \
	client/command/print.h \
	client/command/print_table.c \
	client/command/print_table.h \
	client/command/progress.c \
	client/command/progress.h \
	client/command/reaper.c \
	client/command/reaper.h \
	client/command/settings.c \
	client/command/settings.h \
	src/base/file_write.c \
	$(NULL)

bin_PROGRAMS += callsign
callsign_SOURCES = client/command/main.c src/base/standard.c src/base/standard.h
callsign_LDADD = libcommand.a libclient.la $(CLIENT_LIBS) $(GNUTLS_LIBS)

# --- What a test of each layer links -----------------------------------------

base_test_libs = libbase.a $(CMOCKA_LIBS)
fsm_test_libs = libfsm.a $(base_test_libs) $(RAFT_LIBS)
replica_test_libs = libreplica.a $(fsm_test_libs) $(UV_LIBS) $(GNUTLS_LIBS)
storage_test_libs = libstorage.a $(base_test_libs) $(RAFT_LIBS) $(UV_LIBS)
# The handlers see the replica through service.h only, and get the real one.
http_test_libs = libhttp.a libreplica.a $(fsm_test_libs) \
	$(MHD_LIBS) $(UV_LIBS) $(GNUTLS_LIBS) $(JANSSON_LIBS)
client_test_libs = libclient.la $(CLIENT_LIBS) $(CMOCKA_LIBS)

# --- Tests -------------------------------------------------------------------
# A program tests/unit/base/test_buf is made of tests/unit/base/test_buf.c
# unless it has a _SOURCES of its own. Each needs a line in its list and an
# _LDADD.

base_tests = \
	tests/unit/base/test_buf \
	tests/unit/base/test_check \
	tests/unit/base/test_clock \
	tests/unit/base/test_crc32c \
	tests/unit/base/test_decimal \
	tests/unit/base/test_err \
	tests/unit/base/test_file \
	tests/unit/base/test_hex \
	tests/unit/base/test_histogram \
	tests/unit/base/test_json_token \
	tests/unit/base/test_list \
	tests/unit/base/test_listen \
	tests/unit/base/test_log \
	tests/unit/base/test_mem \
	tests/unit/base/test_plaintext \
	tests/unit/base/test_recent \
	tests/unit/base/test_redact \
	tests/unit/base/test_resolver \
	tests/unit/base/test_utf8 \
	tests/unit/base/test_wakeup \
	$(NULL)

tests_unit_base_test_buf_LDADD = $(base_test_libs)
tests_unit_base_test_check_LDADD = $(base_test_libs)
tests_unit_base_test_crc32c_LDADD = $(base_test_libs)
tests_unit_base_test_err_LDADD = $(base_test_libs)
tests_unit_base_test_histogram_LDADD = $(base_test_libs)
tests_unit_base_test_file_LDADD = $(base_test_libs)
tests_unit_base_test_hex_LDADD = $(base_test_libs)
tests_unit_base_test_listen_LDADD = $(base_test_libs)
tests_unit_base_test_listen_SOURCES = $(fakedns) tests/unit/base/test_listen.c
tests_unit_base_test_recent_LDADD = $(base_test_libs)
tests_unit_base_test_resolver_LDADD = $(base_test_libs)
tests_unit_base_test_resolver_SOURCES = $(fakedns) tests/unit/base/test_resolver.c
tests_unit_base_test_clock_LDADD = $(base_test_libs)
fakedns = tests/lib/fakedns.c tests/lib/fakedns.h
tests_unit_base_test_json_token_LDADD = $(base_test_libs)
tests_unit_base_test_list_LDADD = $(base_test_libs)
tests_unit_base_test_log_LDADD = $(base_test_libs)
tests_unit_base_test_mem_LDADD = $(base_test_libs)
tests_unit_base_test_plaintext_LDADD = $(base_test_libs)
tests_unit_base_test_redact_LDADD = $(base_test_libs)
tests_unit_base_test_utf8_LDADD = $(base_test_libs)
tests_unit_base_test_wakeup_LDADD = $(base_test_libs)

fsm_tests = \
	tests/unit/raft_fsm/table/test_registry_hash \
	tests/unit/raft_fsm/table/test_registry_heap \
	tests/unit/raft_fsm/table/test_registry_tree \
	tests/unit/raft_fsm/table/test_siphash \
	tests/unit/raft_fsm/table/test_slab \
	tests/unit/raft_fsm/test_claims \
	tests/unit/raft_fsm/test_claims_bound \
	tests/unit/raft_fsm/test_claims_offers \
	tests/unit/raft_fsm/test_command \
	tests/unit/raft_fsm/test_command_node \
	tests/unit/raft_fsm/test_command_scope \
	tests/unit/raft_fsm/test_fair_shares \
	tests/unit/raft_fsm/test_fsm \
	tests/unit/raft_fsm/test_fsm_libraft \
	tests/unit/raft_fsm/test_history \
	tests/unit/raft_fsm/test_history_threads \
	tests/unit/raft_fsm/test_incarnations \
	tests/unit/raft_fsm/test_keys \
	tests/unit/raft_fsm/test_marks \
	tests/unit/raft_fsm/test_origin \
	tests/unit/raft_fsm/test_registry \
	tests/unit/raft_fsm/test_registry_batch \
	tests/unit/raft_fsm/test_registry_control \
	tests/unit/raft_fsm/test_registry_environments \
	tests/unit/raft_fsm/test_registry_full \
	tests/unit/raft_fsm/test_registry_model \
	tests/unit/raft_fsm/test_registry_nodes \
	tests/unit/raft_fsm/test_registry_threads \
	tests/unit/raft_fsm/test_restore \
	tests/unit/raft_fsm/test_restore_keyed \
	tests/unit/raft_fsm/test_seeds \
	tests/unit/raft_fsm/test_shares \
	tests/unit/raft_fsm/test_snapshot \
	tests/unit/raft_fsm/test_verdict \
	$(NULL)

tests_unit_raft_fsm_test_claims_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_claims_bound_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_claims_offers_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_command_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_command_node_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_command_scope_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_fair_shares_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_fsm_LDADD = $(fsm_test_libs)
# With the storage that it has in the daemon: raft_uv's frees some segments twice.
tests_unit_raft_fsm_test_fsm_libraft_LDADD = libstorage.a $(fsm_test_libs) $(UV_LIBS)
tests_unit_raft_fsm_test_history_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_history_threads_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_incarnations_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_keys_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_marks_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_batch_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_control_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_environments_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_full_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_table_test_registry_hash_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_table_test_registry_heap_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_model_SOURCES = \
	tests/unit/raft_fsm/test_registry_model.c \
	tests/unit/raft_fsm/testmodel.c \
	tests/unit/raft_fsm/testmodel.h \
	$(NULL)
tests_unit_raft_fsm_test_registry_model_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_nodes_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_registry_threads_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_table_test_registry_tree_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_origin_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_restore_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_restore_keyed_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_seeds_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_shares_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_table_test_siphash_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_table_test_slab_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_snapshot_LDADD = $(fsm_test_libs)
tests_unit_raft_fsm_test_verdict_LDADD = $(fsm_test_libs)

replica_tests = \
	tests/unit/base/test_address \
	tests/unit/consensus/test_logbound \
	tests/unit/consensus/test_logclock \
	tests/unit/consensus/test_raftio_gate \
	tests/unit/consensus/test_raftio_guard \
	tests/unit/consensus/test_raftio_wire \
	tests/unit/consensus/test_relay \
	tests/unit/core/test_core_list \
	tests/unit/core/test_core_runtimes \
	tests/unit/core/test_core_view \
	tests/unit/core/test_forward \
	tests/unit/core/test_leases \
	tests/unit/daemon/test_config \
	tests/unit/daemon/test_config_docs \
	tests/unit/daemon/test_config_file \
	tests/unit/daemon/test_datadir \
	tests/unit/daemon/test_datadir_marker \
	tests/unit/daemon/test_datadir_presence \
	tests/unit/daemon/test_notify \
	tests/unit/membership/test_census \
	tests/unit/membership/test_members_address \
	tests/unit/modules/test_modfile \
	tests/unit/peer/test_frame \
	tests/unit/peer/test_greeting \
	tests/unit/peer/test_peer \
	tests/unit/peer/test_peer_hello \
	tests/unit/peer/test_peer_identity \
	tests/unit/peer/test_peer_in \
	tests/unit/peer/test_peer_link \
	tests/unit/peer/test_peer_out \
	tests/unit/peer/test_peer_tls \
	tests/unit/peer/test_peer_write \
	tests/unit/src/test_roster \
	tests/unit/src/test_service \
	tests/unit/src/test_service_claim \
	$(NULL)

tests_unit_base_test_address_LDADD = $(replica_test_libs)
tests_unit_daemon_test_config_LDADD = $(replica_test_libs)
tests_unit_daemon_test_config_SOURCES = tests/unit/daemon/test_config.c tests/unit/daemon/config_rows.h
tests_unit_daemon_test_config_docs_LDADD = $(replica_test_libs)
tests_unit_daemon_test_config_docs_SOURCES = tests/unit/daemon/test_config_docs.c tests/unit/daemon/config_rows.h
tests_unit_daemon_test_config_file_LDADD = $(replica_test_libs)
tests_unit_daemon_test_config_file_SOURCES = $(datadir_fixture) tests/unit/daemon/test_config_file.c
tests_unit_daemon_test_datadir_LDADD = $(replica_test_libs)
tests_unit_daemon_test_datadir_SOURCES = $(datadir_fixture) tests/unit/daemon/test_datadir.c
tests_unit_daemon_test_datadir_marker_LDADD = $(replica_test_libs)
tests_unit_daemon_test_datadir_marker_SOURCES = $(datadir_fixture) tests/unit/daemon/test_datadir_marker.c
tests_unit_daemon_test_datadir_presence_LDADD = $(replica_test_libs)
tests_unit_daemon_test_datadir_presence_SOURCES = $(datadir_fixture) tests/unit/daemon/test_datadir_presence.c
datadir_fixture = tests/unit/daemon/datadir_fixture.c tests/unit/daemon/datadir_fixture.h
tests_unit_core_test_forward_LDADD = $(replica_test_libs)
tests_unit_modules_test_modfile_LDADD = $(replica_test_libs)
tests_unit_peer_test_frame_LDADD = $(replica_test_libs)
tests_unit_membership_test_census_LDADD = $(replica_test_libs)
tests_unit_src_test_roster_LDADD = $(replica_test_libs)
tests_unit_src_test_service_claim_LDADD = $(replica_test_libs)
tests_unit_peer_test_greeting_LDADD = $(replica_test_libs)
tests_unit_core_test_leases_LDADD = $(replica_test_libs)
tests_unit_consensus_test_logbound_LDADD = $(replica_test_libs)
tests_unit_consensus_test_logclock_LDADD = $(replica_test_libs)
tests_unit_membership_test_members_address_LDADD = $(replica_test_libs)
tests_unit_daemon_test_notify_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_SOURCES = $(peer_fixture) tests/unit/peer/test_peer.c
tests_unit_peer_test_peer_hello_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_in_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_identity_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_identity_SOURCES = $(peer_fixture) tests/unit/peer/test_peer_identity.c
tests_unit_peer_test_peer_in_SOURCES = $(peer_fixture) tests/unit/peer/test_peer_in.c
tests_unit_peer_test_peer_link_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_link_SOURCES = $(peer_fixture) tests/unit/peer/test_peer_link.c
tests_unit_peer_test_peer_out_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_out_SOURCES = $(peer_fixture) $(fakedns) tests/unit/peer/test_peer_out.c
tests_unit_peer_test_peer_tls_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_tls_SOURCES = $(peer_fixture) tests/lib/testcert.c tests/lib/testcert.h \
	tests/unit/peer/test_peer_tls.c
tests_unit_peer_test_peer_write_LDADD = $(replica_test_libs)
tests_unit_peer_test_peer_write_SOURCES = $(peer_fixture) tests/unit/peer/test_peer_write.c
peer_fixture = tests/unit/peer/peer_fixture.c tests/unit/peer/peer_fixture.h
tests_unit_consensus_test_raftio_gate_LDADD = $(replica_test_libs)
tests_unit_consensus_test_raftio_guard_LDADD = $(replica_test_libs)
tests_unit_consensus_test_raftio_wire_LDADD = $(replica_test_libs)
tests_unit_consensus_test_relay_LDADD = $(replica_test_libs)
tests_unit_core_test_core_view_LDADD = $(replica_test_libs)
tests_unit_core_test_core_list_LDADD = $(replica_test_libs)
tests_unit_core_test_core_runtimes_LDADD = $(replica_test_libs)
tests_unit_src_test_service_LDADD = $(replica_test_libs)

storage_tests = \
	tests/unit/storage/test_aio \
	tests/unit/storage/test_logfmt \
	tests/unit/storage/test_logscan \
	tests/unit/storage/test_pair \
	tests/unit/storage/test_recovery \
	tests/unit/storage/test_sector \
	tests/unit/storage/test_snapfile \
	tests/unit/storage/test_spare \
	tests/unit/storage/test_storage \
	tests/unit/storage/test_storage_model \
	tests/unit/storage/test_storage_presence \
	tests/unit/storage/test_storage_raft \
	tests/unit/storage/test_writer \
	$(NULL)

storage_rig = tests/unit/storage/rig.c tests/unit/storage/rig.h
tests_unit_storage_test_aio_SOURCES = tests/unit/storage/test_aio.c $(storage_rig)
tests_unit_storage_test_pair_SOURCES = tests/unit/storage/test_pair.c $(storage_rig)
tests_unit_storage_test_recovery_SOURCES = tests/unit/storage/test_recovery.c $(storage_rig)
tests_unit_storage_test_snapfile_SOURCES = tests/unit/storage/test_snapfile.c $(storage_rig)
tests_unit_storage_test_spare_SOURCES = tests/unit/storage/test_spare.c $(storage_rig)
tests_unit_storage_test_storage_SOURCES = tests/unit/storage/test_storage.c $(storage_rig)
tests_unit_storage_test_storage_model_SOURCES = tests/unit/storage/test_storage_model.c $(storage_rig)
tests_unit_storage_test_storage_presence_SOURCES = tests/unit/storage/test_storage_presence.c $(storage_rig)
tests_unit_storage_test_storage_raft_SOURCES = tests/unit/storage/test_storage_raft.c $(storage_rig)
tests_unit_storage_test_writer_SOURCES = tests/unit/storage/test_writer.c $(storage_rig)
tests_unit_storage_test_aio_LDADD = $(storage_test_libs)
tests_unit_storage_test_logfmt_LDADD = $(storage_test_libs)
tests_unit_storage_test_logscan_LDADD = $(storage_test_libs)
tests_unit_storage_test_pair_LDADD = $(storage_test_libs)
tests_unit_storage_test_recovery_LDADD = $(storage_test_libs)
tests_unit_storage_test_sector_LDADD = $(storage_test_libs)
tests_unit_storage_test_snapfile_LDADD = $(storage_test_libs)
tests_unit_storage_test_spare_LDADD = $(storage_test_libs)
tests_unit_storage_test_storage_LDADD = $(storage_test_libs)
tests_unit_storage_test_storage_model_LDADD = $(storage_test_libs)
tests_unit_storage_test_storage_presence_LDADD = $(storage_test_libs)
tests_unit_storage_test_storage_raft_LDADD = $(storage_test_libs)
tests_unit_storage_test_writer_LDADD = $(storage_test_libs)

http_tests = \
	tests/unit/http/api/test_api_batch \
	tests/unit/http/api/test_api_claims \
	tests/unit/http/api/test_api_control \
	tests/unit/http/api/test_api_environments \
	tests/unit/http/api/test_api_health \
	tests/unit/http/api/test_api_list \
	tests/unit/http/api/test_api_members \
	tests/unit/http/api/test_api_nodes \
	tests/unit/http/api/test_api_registry \
	tests/unit/http/api/test_api_snapshot \
	tests/unit/http/api/test_api_watch \
	tests/unit/http/control/test_bodies \
	tests/unit/http/control/test_caller \
	tests/unit/http/control/test_node_name \
	tests/unit/http/control/test_node_token \
	tests/unit/http/control/test_nodelist \
	tests/unit/http/control/test_sign \
	tests/unit/http/server/test_exchange \
	tests/unit/http/server/test_exchange_room \
	tests/unit/http/server/test_exchange_turn \
	tests/unit/http/server/test_server \
	tests/unit/http/server/test_tls \
	tests/unit/http/test_auth \
	tests/unit/http/test_condition \
	tests/unit/http/test_head \
	tests/unit/http/test_input_time \
	tests/unit/http/test_json \
	tests/unit/http/test_metrics \
	tests/unit/http/test_position \
	tests/unit/http/test_problem \
	tests/unit/http/test_query \
	tests/unit/http/test_route \
	tests/unit/http/test_site \
	tests/unit/http/test_token \
	tests/unit/http/test_uri \
	tests/unit/http/watch/test_watchset \
	$(NULL)

http_fixture = \
	tests/lib/httpfixture.c \
	tests/lib/httpfixture.h \
	tests/lib/rawhttp.c \
	tests/lib/rawhttp.h \
	tests/lib/testcore.c \
	tests/lib/testcore.h \
	$(NULL)

tests_unit_http_api_test_api_batch_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_batch_SOURCES = $(http_fixture) tests/unit/http/api/test_api_batch.c
tests_unit_http_api_test_api_claims_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_claims_SOURCES = $(http_fixture) tests/unit/http/api/test_api_claims.c
tests_unit_http_api_test_api_control_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_control_SOURCES = $(http_fixture) tests/unit/http/api/test_api_control.c
tests_unit_http_api_test_api_environments_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_environments_SOURCES = $(http_fixture) \
	tests/unit/http/api/test_api_environments.c
tests_unit_http_api_test_api_health_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_health_SOURCES = $(http_fixture) tests/unit/http/api/test_api_health.c
tests_unit_http_api_test_api_list_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_list_SOURCES = $(http_fixture) tests/unit/http/api/test_api_list.c
tests_unit_http_api_test_api_members_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_members_SOURCES = $(http_fixture) tests/unit/http/api/test_api_members.c
tests_unit_http_api_test_api_nodes_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_nodes_SOURCES = $(http_fixture) tests/unit/http/api/test_api_nodes.c
tests_unit_http_api_test_api_registry_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_registry_SOURCES = $(http_fixture) tests/unit/http/api/test_api_registry.c
tests_unit_http_api_test_api_snapshot_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_snapshot_SOURCES = $(http_fixture) tests/unit/http/api/test_api_snapshot.c
tests_unit_http_api_test_api_watch_LDADD = $(http_test_libs)
tests_unit_http_api_test_api_watch_SOURCES = $(http_fixture) tests/unit/http/api/test_api_watch.c
tests_unit_http_test_auth_LDADD = $(http_test_libs)
tests_unit_http_test_auth_SOURCES = $(http_fixture) tests/unit/http/test_auth.c
tests_unit_http_test_condition_LDADD = $(http_test_libs)
tests_unit_base_test_decimal_LDADD = $(base_test_libs)
tests_unit_http_server_test_exchange_LDADD = $(http_test_libs)
tests_unit_http_server_test_exchange_SOURCES = $(http_fixture) tests/unit/http/server/test_exchange.c
tests_unit_http_server_test_exchange_room_LDADD = $(http_test_libs)
tests_unit_http_server_test_exchange_room_SOURCES = $(http_fixture) tests/unit/http/server/test_exchange_room.c
tests_unit_http_server_test_exchange_turn_LDADD = $(http_test_libs)
tests_unit_http_server_test_exchange_turn_SOURCES = $(http_fixture) tests/unit/http/server/test_exchange_turn.c
tests_unit_http_test_head_LDADD = $(http_test_libs)
tests_unit_http_test_input_time_LDADD = $(http_test_libs)
tests_unit_http_test_input_time_SOURCES = tests/lib/cputime.h tests/unit/http/test_input_time.c
tests_unit_http_test_json_LDADD = $(http_test_libs)
tests_unit_http_test_json_SOURCES = tests/lib/cputime.h tests/unit/http/test_json.c
tests_unit_http_test_metrics_LDADD = $(http_test_libs)
tests_unit_http_test_position_LDADD = $(http_test_libs)
tests_unit_http_test_problem_LDADD = $(http_test_libs)
tests_unit_http_test_query_LDADD = $(http_test_libs)
tests_unit_http_test_route_LDADD = $(http_test_libs)
tests_unit_http_server_test_server_LDADD = $(http_test_libs)
tests_unit_http_server_test_server_SOURCES = $(http_fixture) $(fakedns) tests/unit/http/server/test_server.c
tests_unit_http_test_site_LDADD = $(http_test_libs)
tests_unit_http_server_test_tls_LDADD = $(http_test_libs)
tests_unit_http_server_test_tls_SOURCES = tests/lib/testcert.c tests/lib/testcert.h \
	tests/unit/http/server/test_tls.c
tests_unit_http_test_token_LDADD = $(http_test_libs)
tests_unit_http_control_test_bodies_LDADD = $(http_test_libs)
tests_unit_http_control_test_bodies_SOURCES = tests/lib/lunatic_wire.h \
	tests/unit/http/control/test_bodies.c
tests_unit_http_control_test_caller_LDADD = $(http_test_libs)
tests_unit_http_control_test_nodelist_LDADD = $(http_test_libs)
tests_unit_http_control_test_node_name_LDADD = $(http_test_libs)
tests_unit_http_control_test_node_token_LDADD = $(http_test_libs)
tests_unit_http_control_test_sign_LDADD = $(http_test_libs)
tests_unit_http_control_test_sign_SOURCES = tests/lib/lunatic_wire.h \
	tests/unit/http/control/test_sign.c
tests_unit_http_watch_test_watchset_LDADD = $(http_test_libs)
tests_unit_http_test_uri_LDADD = $(http_test_libs)

client_tests = \
	tests/unit/client/command/doctor/test_doctor \
	tests/unit/client/command/test_options \
	tests/unit/client/command/test_settings \
	tests/unit/client/local/test_local \
	tests/unit/client/local/test_local_memory \
	tests/unit/client/mirror/test_mirror \
	tests/unit/client/mirror/test_mirror_calls \
	tests/unit/client/mirror/test_mirror_store \
	tests/unit/client/net/test_roundtrip \
	tests/unit/client/net/test_sse \
	tests/unit/client/net/test_transport \
	tests/unit/client/test_callsign \
	tests/unit/client/test_cancel \
	tests/unit/client/test_guest \
	tests/unit/client/test_holdings \
	tests/unit/client/test_hostile \
	tests/unit/client/test_json_doc \
	tests/unit/client/test_keeper \
	tests/unit/client/test_lead \
	tests/unit/client/test_requests \
	tests/unit/client/test_text \
	tests/unit/client/test_token_file \
	tests/unit/client/test_watch \
	tests/unit/tools/test_manual \
	$(NULL)

scripted_server = tests/unit/client/scripted_server.c tests/unit/client/scripted_server.h
tests_unit_client_test_callsign_LDADD = $(client_test_libs)
tests_unit_client_test_callsign_SOURCES = $(scripted_server) tests/unit/client/test_callsign.c
tests_unit_client_test_cancel_LDADD = $(client_test_libs)
tests_unit_client_test_cancel_SOURCES = $(scripted_server) tests/unit/client/test_cancel.c
tests_unit_client_command_doctor_test_doctor_LDADD = libcommand.a $(client_test_libs) $(GNUTLS_LIBS)
tests_unit_client_net_test_roundtrip_LDADD = $(client_test_libs)
tests_unit_client_net_test_roundtrip_SOURCES = $(scripted_server) tests/unit/client/net/test_roundtrip.c
tests_unit_client_test_guest_LDADD = $(client_test_libs)
tests_unit_client_test_guest_SOURCES = $(scripted_server) tests/unit/client/test_guest.c
tests_unit_client_test_holdings_LDADD = $(client_test_libs)
tests_unit_client_test_hostile_LDADD = $(client_test_libs)
tests_unit_client_test_hostile_SOURCES = $(scripted_server) tests/unit/client/test_hostile.c
tests_unit_client_test_json_doc_LDADD = $(client_test_libs)
tests_unit_client_test_json_doc_SOURCES = tests/lib/cputime.h tests/unit/client/test_json_doc.c
tests_unit_client_test_keeper_LDADD = $(client_test_libs)
tests_unit_client_test_keeper_SOURCES = $(scripted_server) tests/unit/client/test_keeper.c
tests_unit_client_test_lead_LDADD = $(client_test_libs)
tests_unit_client_local_test_local_LDADD = $(client_test_libs)
tests_unit_client_command_test_options_LDADD = libcommand.a $(client_test_libs) $(GNUTLS_LIBS)
tests_unit_client_command_test_settings_LDADD = libcommand.a $(client_test_libs) $(GNUTLS_LIBS)
tests_unit_client_local_test_local_memory_LDADD = $(client_test_libs)
tests_unit_client_local_test_local_memory_LDFLAGS = $(AM_LDFLAGS) \
	-Wl,--wrap=malloc -Wl,--wrap=calloc -Wl,--wrap=realloc
tests_unit_client_mirror_test_mirror_LDADD = $(client_test_libs)
tests_unit_client_mirror_test_mirror_calls_LDADD = $(client_test_libs)
tests_unit_client_mirror_test_mirror_calls_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=mirror_table_copy
tests_unit_client_mirror_test_mirror_calls_SOURCES = $(scripted_server) \
	tests/unit/client/mirror/test_mirror_calls.c
tests_unit_client_mirror_test_mirror_store_LDADD = $(client_test_libs)
tests_unit_client_test_requests_LDADD = $(client_test_libs)
tests_unit_client_test_requests_SOURCES = $(scripted_server) tests/unit/client/test_requests.c
tests_unit_client_net_test_sse_LDADD = $(client_test_libs)
tests_unit_client_net_test_sse_SOURCES = tests/lib/cputime.h tests/unit/client/net/test_sse.c
tests_unit_client_test_text_LDADD = $(client_test_libs)
tests_unit_client_test_token_file_LDADD = $(client_test_libs)
tests_unit_client_net_test_transport_LDADD = $(client_test_libs)
tests_unit_client_net_test_transport_SOURCES = $(scripted_server) $(fakedns) tests/unit/client/net/test_transport.c
tests_unit_client_test_watch_LDADD = $(client_test_libs)
tests_unit_client_test_watch_SOURCES = $(scripted_server) tests/unit/client/test_watch.c
tests_unit_tools_test_manual_LDADD = libcommand.a $(client_test_libs) $(GNUTLS_LIBS)
tests_unit_tools_test_manual_SOURCES = tests/unit/tools/test_manual.c tools/manual.c tools/manual.h

# The examples see what a program outside sees: the installed headers' names and
# the symbols that the shared library exports.
client_examples = \
	client/examples/follow \
	client/examples/lookup \
	client/examples/route \
	client/examples/singleton \
	client/examples/spawn \
	client/examples/where \
	client/examples/worker \
	$(NULL)
client_examples_follow_CPPFLAGS = -I$(top_srcdir)/client
client_examples_follow_LDADD = libcallsign.la
client_examples_lookup_CPPFLAGS = -I$(top_srcdir)/client
client_examples_lookup_LDADD = libcallsign.la
client_examples_route_CPPFLAGS = -I$(top_srcdir)/client
client_examples_route_LDADD = libcallsign.la
client_examples_singleton_CPPFLAGS = -I$(top_srcdir)/client
client_examples_singleton_LDADD = libcallsign.la
client_examples_spawn_CPPFLAGS = -I$(top_srcdir)/client
client_examples_spawn_LDADD = libcallsign.la
client_examples_where_CPPFLAGS = -I$(top_srcdir)/client
client_examples_where_LDADD = libcallsign.la
client_examples_worker_CPPFLAGS = -I$(top_srcdir)/client
client_examples_worker_LDADD = libcallsign.la

# Programs of the tests on real daemons, which are no tests by themselves.
cluster_programs = \
	tests/client/answers \
	tests/client/application \
	tests/client/hammer \
	tests/client/lookups \
	tests/client/mirrored
tests_client_answers_LDADD = libclient.la $(CLIENT_LIBS)
tests_client_application_LDADD = libclient.la $(CLIENT_LIBS)
tests_client_hammer_LDADD = libclient.la $(CLIENT_LIBS)
tests_client_lookups_LDADD = libclient.la $(CLIENT_LIBS)
tests_client_mirrored_LDADD = libclient.la $(CLIENT_LIBS)

# Simulated clusters: sim runs some seeds without arguments, any number with.
sim_tests = \
	tests/sim/directed_disks \
	tests/sim/directed_doubt \
	tests/sim/directed_guard \
	tests/sim/directed_claims \
	tests/sim/directed_lanes \
	tests/sim/directed_leases \
	tests/sim/directed_links \
	tests/sim/directed_members \
	tests/sim/directed_runtimes \
	tests/sim/directed_snapshot \
	tests/sim/directed_voters \
	tests/sim/sim \
	$(NULL)

sim_sources = \
	tests/sim/clients.c \
	tests/sim/clients.h \
	tests/sim/clients_claims.c \
	tests/sim/clients_claims.h \
	tests/sim/clients_nodes.c \
	tests/sim/clients_nodes.h \
	tests/sim/coverage.c \
	tests/sim/coverage.def \
	tests/sim/coverage.h \
	tests/sim/cursor.c \
	tests/sim/cursor.h \
	tests/sim/events.c \
	tests/sim/events.h \
	tests/sim/faults.c \
	tests/sim/faults.h \
	tests/sim/history.c \
	tests/sim/history.h \
	tests/sim/identity.c \
	tests/sim/identity.h \
	tests/sim/judge.c \
	tests/sim/judge.h \
	tests/sim/losses.c \
	tests/sim/losses.h \
	tests/sim/model.c \
	tests/sim/model.h \
	tests/sim/model_claims.c \
	tests/sim/model_claims.h \
	tests/sim/model_keys.c \
	tests/sim/model_keys.h \
	tests/sim/model_nodes.c \
	tests/sim/model_nodes.h \
	tests/sim/model_restore.c \
	tests/sim/model_restore.h \
	tests/sim/node.c \
	tests/sim/node.h \
	tests/sim/operator.c \
	tests/sim/operator.h \
	tests/sim/restorer.c \
	tests/sim/restorer.h \
	tests/sim/rewind.c \
	tests/sim/rewind.h \
	tests/sim/rng.c \
	tests/sim/rng.h \
	tests/sim/simdisk.c \
	tests/sim/simdisk.h \
	tests/sim/simdisk_store.c \
	tests/sim/simdisk_store.h \
	tests/sim/simnet.c \
	tests/sim/simnet.h \
	tests/sim/verdicts.c \
	tests/sim/verdicts.h \
	tests/sim/watchers.c \
	tests/sim/watchers.h \
	tests/sim/world.c \
	tests/sim/world.h \
	$(NULL)
sim_directed = $(sim_sources) tests/sim/directed.c tests/sim/directed.h

tests_sim_directed_disks_LDADD = $(replica_test_libs)
tests_sim_directed_disks_SOURCES = $(sim_directed) tests/sim/directed_disks.c
tests_sim_directed_doubt_LDADD = $(replica_test_libs)
tests_sim_directed_doubt_SOURCES = $(sim_directed) tests/sim/directed_doubt.c
tests_sim_directed_guard_LDADD = $(replica_test_libs)
tests_sim_directed_guard_SOURCES = $(sim_directed) tests/sim/directed_guard.c
tests_sim_directed_claims_LDADD = $(replica_test_libs)
tests_sim_directed_claims_SOURCES = $(sim_directed) tests/sim/directed_claims.c
tests_sim_directed_lanes_LDADD = $(replica_test_libs)
tests_sim_directed_lanes_SOURCES = $(sim_directed) tests/sim/directed_lanes.c
tests_sim_directed_runtimes_LDADD = $(replica_test_libs)
tests_sim_directed_runtimes_SOURCES = $(sim_directed) tests/sim/directed_runtimes.c
tests_sim_directed_leases_LDADD = $(replica_test_libs)
tests_sim_directed_leases_SOURCES = $(sim_directed) tests/sim/directed_leases.c
tests_sim_directed_links_LDADD = $(replica_test_libs)
tests_sim_directed_links_SOURCES = $(sim_directed) tests/sim/directed_links.c
tests_sim_directed_members_LDADD = $(replica_test_libs)
tests_sim_directed_members_SOURCES = $(sim_directed) tests/sim/directed_members.c
tests_sim_directed_snapshot_LDADD = $(replica_test_libs)
tests_sim_directed_snapshot_SOURCES = $(sim_directed) tests/sim/directed_snapshot.c
tests_sim_directed_voters_LDADD = $(replica_test_libs)
tests_sim_directed_voters_SOURCES = $(sim_directed) tests/sim/directed_voters.c
tests_sim_sim_LDADD = $(replica_test_libs)
tests_sim_sim_SOURCES = $(sim_sources) tests/sim/main.c

# The fuzz targets over their corpora, without libFuzzer:
# tests/fuzz/replay_X is tests/fuzz/fuzz_X.c with tests/fuzz/replay.c.
fuzz_replays = \
	tests/fuzz/replay_command \
	tests/fuzz/replay_config \
	tests/fuzz/replay_core \
	tests/fuzz/replay_csr \
	tests/fuzz/replay_frame \
	tests/fuzz/replay_json \
	tests/fuzz/replay_snapshot \
	tests/fuzz/replay_storage \
	tests/fuzz/replay_uri \
	tests/fuzz/replay_wire \
	$(NULL)

tests_fuzz_replay_command_SOURCES = tests/fuzz/fuzz_command.c tests/fuzz/replay.c
tests_fuzz_replay_command_LDADD = libfsm.a libbase.a

tests_fuzz_replay_config_SOURCES = tests/fuzz/fuzz_config.c tests/fuzz/replay.c
tests_fuzz_replay_config_LDADD = libreplica.a libbase.a $(GNUTLS_LIBS)

tests_fuzz_replay_core_SOURCES = $(sim_directed) tests/fuzz/fuzz_core.c tests/fuzz/replay.c
tests_fuzz_replay_core_LDADD = $(replica_test_libs)

tests_fuzz_replay_frame_SOURCES = tests/fuzz/fuzz_frame.c tests/fuzz/replay.c
tests_fuzz_replay_frame_LDADD = libreplica.a libbase.a

tests_fuzz_replay_snapshot_SOURCES = tests/fuzz/fuzz_snapshot.c tests/fuzz/replay.c
tests_fuzz_replay_snapshot_LDADD = libfsm.a libbase.a

tests_fuzz_replay_storage_SOURCES = tests/fuzz/fuzz_storage.c tests/fuzz/replay.c
tests_fuzz_replay_storage_LDADD = libstorage.a libbase.a $(RAFT_LIBS)
# The route table names the handlers, and they what they need.
http_fuzz_libs = libhttp.a libreplica.a libfsm.a libbase.a $(MHD_LIBS) $(UV_LIBS) \
	$(GNUTLS_LIBS)
tests_fuzz_replay_csr_SOURCES = tests/fuzz/fuzz_csr.c tests/fuzz/replay.c
tests_fuzz_replay_csr_LDADD = $(http_fuzz_libs)
tests_fuzz_replay_json_SOURCES = tests/fuzz/fuzz_json.c tests/fuzz/replay.c
tests_fuzz_replay_json_LDADD = $(http_fuzz_libs)
tests_fuzz_replay_uri_SOURCES = tests/fuzz/fuzz_uri.c tests/fuzz/replay.c
tests_fuzz_replay_uri_LDADD = $(http_fuzz_libs)
tests_fuzz_replay_wire_SOURCES = tests/fuzz/fuzz_wire.c tests/fuzz/replay.c
tests_fuzz_replay_wire_LDADD = libreplica.a libbase.a $(RAFT_LIBS)

if TESTS_ENABLED
test_programs = $(base_tests) $(fsm_tests) $(replica_tests) $(storage_tests) \
	$(http_tests) $(client_tests) $(sim_tests) $(fuzz_replays)
check_PROGRAMS += $(test_programs) $(client_examples) $(cluster_programs)
TESTS += $(test_programs) tools/check-hardening
endif

# What more than one thread takes part in: run again under ThreadSanitizer.
threaded_tests = \
	tests/unit/base/test_log \
	tests/unit/base/test_resolver \
	tests/unit/base/test_wakeup \
	tests/unit/client/local/test_local \
	tests/unit/client/mirror/test_mirror_calls \
	tests/unit/client/mirror/test_mirror_store \
	tests/unit/client/test_callsign \
	tests/unit/client/test_cancel \
	tests/unit/client/test_holdings \
	tests/unit/client/test_keeper \
	tests/unit/client/test_lead \
	tests/unit/client/test_watch \
	tests/unit/core/test_core_list \
	tests/unit/http/api/test_api_registry \
	tests/unit/http/api/test_api_snapshot \
	tests/unit/http/api/test_api_watch \
	tests/unit/http/server/test_exchange \
	tests/unit/http/server/test_exchange_room \
	tests/unit/http/server/test_server \
	tests/unit/http/test_auth \
	tests/unit/raft_fsm/table/test_slab \
	tests/unit/raft_fsm/test_history_threads \
	tests/unit/raft_fsm/test_registry_threads \
	tests/unit/src/test_service \
	tests/unit/storage/test_spare \
	tests/unit/storage/test_storage \
	tests/unit/storage/test_storage_model \
	tests/unit/storage/test_writer \
	$(NULL)

# Tests find their data through the first and print numbers that reproduce
# them; CALLSIGN_SEED is handed through from the caller's environment.
AM_TESTS_ENVIRONMENT = \
	CALLSIGN_SRCDIR='$(abs_top_srcdir)'; export CALLSIGN_SRCDIR; \
	CALLSIGN_BUILDDIR='$(abs_top_builddir)'; export CALLSIGN_BUILDDIR; \
	CALLSIGN_HARDENED='$(hardened)'; export CALLSIGN_HARDENED; \
	CALLSIGN_PROGRAMS='$(bin_PROGRAMS) $(sbin_PROGRAMS)'; export CALLSIGN_PROGRAMS;
if HARDENED
hardened = yes
else
hardened = no
endif
LOG_DRIVER = env AM_TAP_AWK='$(AWK)' $(SHELL) $(top_srcdir)/build-aux/tap-driver.sh
LOG_COMPILER = $(top_srcdir)/tools/tap-run

# --- Fuzz targets with libFuzzer (configure CC=clang --enable-fuzz) ----------

fuzz_targets = \
	tests/fuzz/fuzz_command \
	tests/fuzz/fuzz_config \
	tests/fuzz/fuzz_core \
	tests/fuzz/fuzz_csr \
	tests/fuzz/fuzz_frame \
	tests/fuzz/fuzz_json \
	tests/fuzz/fuzz_snapshot \
	tests/fuzz/fuzz_storage \
	tests/fuzz/fuzz_uri \
	tests/fuzz/fuzz_wire \
	$(NULL)

tests_fuzz_fuzz_command_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_command_LDADD = libfsm.a libbase.a
tests_fuzz_fuzz_core_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_core_LDADD = $(replica_test_libs)
tests_fuzz_fuzz_core_SOURCES = $(sim_directed) tests/fuzz/fuzz_core.c
tests_fuzz_fuzz_frame_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_frame_LDADD = libreplica.a libbase.a
tests_fuzz_fuzz_snapshot_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_snapshot_LDADD = libfsm.a libbase.a
tests_fuzz_fuzz_storage_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_storage_LDADD = libstorage.a libbase.a $(RAFT_LIBS)
tests_fuzz_fuzz_csr_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_csr_LDADD = $(http_fuzz_libs)
tests_fuzz_fuzz_json_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_json_LDADD = $(http_fuzz_libs)
tests_fuzz_fuzz_uri_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_uri_LDADD = $(http_fuzz_libs)
tests_fuzz_fuzz_wire_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_wire_LDADD = libreplica.a libbase.a $(RAFT_LIBS)
tests_fuzz_fuzz_config_LDFLAGS = $(AM_LDFLAGS) -fsanitize=fuzzer
tests_fuzz_fuzz_config_LDADD = libreplica.a libbase.a $(GNUTLS_LIBS)

if FUZZ_ENABLED
noinst_PROGRAMS += $(fuzz_targets)
endif

# --- Benchmarks: built on demand (make tests/bench/bench_X) ------------------

EXTRA_PROGRAMS += tests/bench/bench_client
tests_bench_bench_client_LDADD = libclient.la $(CLIENT_LIBS)
EXTRA_PROGRAMS += tests/bench/mirrorload
tests_bench_mirrorload_LDADD = libclient.la $(CLIENT_LIBS)
EXTRA_PROGRAMS += tests/bench/bench_peer
tests_bench_bench_peer_LDADD = libreplica.a libbase.a $(UV_LIBS) $(GNUTLS_LIBS)

EXTRA_PROGRAMS += tests/bench/bench_registry
tests_bench_bench_registry_LDADD = libfsm.a libbase.a
EXTRA_PROGRAMS += tests/bench/bench_storage
tests_bench_bench_storage_LDADD = libstorage.a libbase.a $(RAFT_LIBS) $(RAFT_UV_LIBS) \
	$(UV_LIBS)

# --- Targets of the house ----------------------------------------------------

.PHONY: lint tidy format coverage check-threads cluster-programs

# Format, include arrows, banned functions, sizes, headers alone, shellcheck; linters for new files.
lint:
	@CC='$(CC) $(RAFT_CFLAGS)' $(top_srcdir)/tools/lint
	@$(top_srcdir)/tools/lint-new

# clang-tidy over the product's sources, warnings as errors.
tidy: build_config.h
	@$(top_srcdir)/tools/tidy -std=c11 $(DEFS) $(AM_CPPFLAGS) -I$(top_srcdir)/client $(CPPFLAGS) \
		$(RAFT_CFLAGS) $(UV_CFLAGS) $(MHD_CFLAGS) $(GNUTLS_CFLAGS) $(CURL_CFLAGS)

format:
	cd $(top_srcdir) && find src raft_fsm http client tests -name '*.[ch]' \
		-exec clang-format -i {} +

# The tests with threads alone, for a build with --enable-tsan.
check-threads: $(noinst_LIBRARIES) $(noinst_LTLIBRARIES)
	$(MAKE) check TESTS='$(threaded_tests)' check_PROGRAMS='$(threaded_tests)'

# What the tests on real daemons run besides the daemon and the command. `make check` builds it, too.
cluster-programs: $(client_examples) $(cluster_programs)

if COVERAGE_ENABLED
coverage: check
	gcovr --root '$(abs_top_srcdir)' --object-directory '$(abs_top_builddir)' \
		--exclude '.*tests/.*' --exclude-unreachable-branches --print-summary .
clean-local:
	find . -name '*.gcda' -exec rm -f {} +
else
coverage:
	@echo 'make coverage: configure with --enable-coverage first' >&2; exit 1
endif

# --- Manual pages, which go into the archive with the folder docs ------------

man1_MANS = docs/callsign.1
man3_MANS = docs/libcallsign.3
man8_MANS = docs/callsignd.8

# Where both shells look by themselves.
bashcompletiondir = $(datadir)/bash-completion/completions
bashcompletion_DATA = deploy/completions/callsign
zshcompletiondir = $(datadir)/zsh/site-functions
zshcompletion_DATA = deploy/completions/_callsign

# --- What an operator starts with ----------------------------------------------

dist_doc_DATA = NOTICE
toolsdir = $(datadir)/callsignd
tools_SCRIPTS = deploy/make-certificates
nodist_tools_DATA = callsignd.conf
systemdunitdir = $(prefix)/lib/systemd/system
nodist_systemdunit_DATA = callsignd.service
sysusersdir = $(prefix)/lib/sysusers.d
sysusers_DATA = deploy/sysusers.d/callsignd.conf
tmpfilesdir = $(prefix)/lib/tmpfiles.d
tmpfiles_DATA = deploy/tmpfiles.d/callsignd.conf
haproxydir = $(docdir)/examples/haproxy
haproxy_DATA = deploy/haproxy/haproxy.cfg deploy/haproxy/node.cfg
CLEANFILES += callsignd.conf callsignd.service

# Both name the folders of Debian's package. The configuration is in /etc/callsignd everywhere.
relocate = sed -e 's|/usr/sbin/|$(sbindir)/|' -e 's|/usr/share/|$(datadir)/|'
callsignd.conf: $(srcdir)/deploy/callsignd.conf Makefile
	$(AM_V_GEN)$(relocate) $(srcdir)/deploy/callsignd.conf >$@
callsignd.service: $(srcdir)/deploy/systemd/callsignd.service Makefile
	$(AM_V_GEN)$(relocate) $(srcdir)/deploy/systemd/callsignd.service >$@

# --- Distribution ------------------------------------------------------------

EXTRA_DIST += \
	.clang-format \
	.clang-tidy \
	.dockerignore \
	CHANGELOG.md \
	CONTRIBUTING.md \
	LICENSE \
	autogen.sh \
	bench \
	deploy \
	docs \
	lunatic \
	quickstart \
	tests/bench/backup \
	tests/bench/bare.c \
	tests/bench/crowd.py \
	tests/bench/crowdload.c \
	tests/bench/crowdstats.c \
	tests/bench/crowdstats.h \
	tests/bench/crowdwork.c \
	tests/bench/crowdwork.h \
	tests/bench/etcdload \
	tests/bench/load.py \
	tests/bench/mirror.escript \
	tests/bench/mirror.py \
	tests/bench/scale.py \
	tests/bench/modes.py \
	tests/bench/node-death \
	tests/bench/nodes.py \
	tests/bench/processor.py \
	tests/bench/report.py \
	tests/bench/restart \
	tests/bench/watch \
	tests/bench/side_by_side.py \
	tests/bench/soak.py \
	tests/bench/suite.py \
	tests/bench/systems.py \
	tests/bench/wrk \
	tests/bench/zkload.c \
	tests/archives \
	tests/cluster \
	tests/expected-skips \
	tests/systems \
	tests/tsan-suppressions \
	tests/chaos \
	tests/fuzz/corpus \
	tests/packages \
	tests/guest \
	tests/lunatic \
	tests/lib/api.py \
	tests/lib/certs.py \
	tests/lib/cluster.py \
	tests/lib/command.py \
	tests/lib/contents.py \
	tests/lib/diskshim.c \
	tests/lib/faults.py \
	tests/lib/keyed.py \
	tests/lib/links.py \
	tests/lib/lunatic.py \
	tests/lib/lunatic_node.py \
	tests/lib/machines \
	tests/lib/members.py \
	tests/lib/nameserver.py \
	tests/lib/release.py \
	tests/lib/roots.py \
	tests/lib/stranger.py \
	tests/lib/suspendshim.c \
	tests/lib/wait.h \
	tests/lib/watch.py \
	tests/lib/writers.py \
	tests/unit/raft_fsm/testrandom.h \
	tests/unit/raft_fsm/testsnapshot.h \
	tools/check-dist \
	tools/check-hardening \
	tools/check-musl \
	tools/check-steps.sh \
	tools/install-deps \
	tools/lint \
	tools/lint-exceptions \
	tools/lint-new \
	tools/linters \
	tools/tap-run \
	tools/build-guests \
	tools/embed \
	tools/get-libraft \
	tools/get-linters \
	tools/get-lunatic \
	tools/get-promtool \
	tools/tidy \
	tools/unpack-program \
	$(NULL)

# Folders that no build writes to go in whole, except for keys and what Python and cargo left in them.
# The script `check` is copied here because in EXTRA_DIST its name would mean the target: each archive
# would run all tests.
dist-hook:
	cp -p $(srcdir)/check $(distdir)
	find $(distdir) \( -name __pycache__ -o -name target -o -name secrets -o -name '*.key' \
	    -o -name '*.token' \) -prune -exec rm -rf {} +

AM_DISTCHECK_CONFIGURE_FLAGS = --enable-werror RAFT_DIR='$(RAFT_PREFIX)'
