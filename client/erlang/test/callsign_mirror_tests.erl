%% Lookups of the names of another node.
-module(callsign_mirror_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_fixture, [await_memory/2, command/1, eventually/1, holder/1, on/2, peer/1]).

mirror_test_() ->
    callsign_fixture:tests(#{}, [
        fun memory_follows_the_cluster/0,
        fun memory_is_not_used_beyond_its_age/0,
        fun a_broken_listing_is_discarded/0,
        fun foreign_names_do_no_harm/0
    ]).

%% The peer has registered a name before it started its distribution.
memory_follows_the_cluster() ->
    Peer = peer(#{}),
    [Early] = on(Peer, fun callsign:local_names/0),
    await_memory(Early, on(Peer, fun() -> callsign:whereis_name(Early) end)),
    First = on(Peer, fun() -> holder(a) end),
    ?assertEqual(First, callsign:whereis_name(a)),
    await_memory(a, First),
    command("sandbox restart 1"),
    on(Peer, fun() -> gen_server:stop(First) end),
    Second = on(Peer, fun() -> holder(a) end),
    await_memory(a, Second),
    Own = holder(own),
    exit(whereis(callsign_mirror), kill),
    await_memory(a, Second),
    ?assertEqual(Own, callsign:whereis_name(own)),
    on(Peer, fun() -> application:stop(callsign) end),
    eventually(fun() -> callsign:whereis_name(a) =:= undefined end).

%% The stream is stopped, so only the probe can notice that the copy is behind.
memory_is_not_used_beyond_its_age() ->
    Peer = peer(#{}),
    Pid = on(Peer, fun() -> holder(a) end),
    await_memory(a, Pid),
    suspend_stream(),
    ok = on(peer(#{}), fun() -> callsign:unregister_name(a) end),
    Limit = callsign_clock:now() + callsign_config:get(max_age_ms),
    eventually(fun() ->
        IsTooOld = callsign_clock:now() > Limit,
        Found = callsign:whereis_name(a),
        ?assertNot(IsTooOld andalso Found =:= Pid),
        IsTooOld
    end),
    ?assert(on(Peer, fun() -> is_process_alive(Pid) end)).

suspend_stream() ->
    {_, Group, _, _} = lists:keyfind(mirror, 1, supervisor:which_children(callsign_sup)),
    {_, Stream, _, _} = lists:keyfind(callsign_stream, 1, supervisor:which_children(Group)),
    erlang:suspend_process(Stream).

a_broken_listing_is_discarded() ->
    await_memory(a, on(peer(#{}), fun() -> holder(a) end)),
    suspend_stream(),
    callsign_mirror:apply_events([#{<<"id">> => <<"0">>}]),
    _ = callsign_mirror:filter(),
    ?assertEqual([], ets:tab2list(callsign_mirror)).

foreign_names_do_no_harm() ->
    Peer = peer(#{}),
    Mirror = whereis(callsign_mirror),
    Text = "unknown_" ++ integer_to_list(erlang:unique_integer([positive])),
    on(Peer, fun() -> holder({list_to_atom(Text)}) end),
    command(["node up 9 --ttl 600 --attribute erlang.creation=1 --address ", Text]),
    command("put $E :odd 9 18446744073709551615"),
    command("put $E ':{[' 9 1"),
    Huge = fun() -> lists:seq(1, 50000) end,
    Pid = on(Peer, fun() -> holder(Huge()) end),
    await_memory(Huge(), Pid),
    ?assertError(badarg, list_to_existing_atom(Text)),
    ?assert(ets:info(callsign_mirror, memory) < 5000),
    ?assertExit({callsign, {foreign_holder, 9}}, callsign:whereis_name(odd)),
    ?assertEqual(Mirror, whereis(callsign_mirror)).
