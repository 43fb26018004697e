-module(callsign_singleton_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_fixture, [ask/1, command/1, eventually/1, exit_reason/1, on/2, peer/1]).

singleton_test_() ->
    callsign_fixture:tests(#{restart_ms => 2000}, [
        fun nodes_take_over_in_order/0,
        fun a_takeover_does_not_depend_on_the_mirror/0,
        fun a_child_that_is_ignored_frees_the_name/0,
        fun a_standby_that_stops_leaves_the_queue/0,
        fun a_lost_name_is_no_crash/0,
        fun it_starts_during_an_outage/0,
        fun a_child_must_use_the_name/0
    ]).

nodes_take_over_in_order() ->
    Top = supervise(1, a),
    First = await_other(undefined),
    [{Second, SecondNode}, {_, ThirdNode}] = [standby(Tickets) || Tickets <- [2, 3]],
    exit(First, kill),
    Restarted = await_other(First),
    ?assertEqual(node(), node(Restarted)),
    exit(Restarted, kill),
    ?assertEqual(shutdown, exit_reason(Top)),
    Successor = await_other(Restarted),
    ?assertEqual(SecondNode, node(Successor)),
    on(Second, fun() -> application:stop(callsign) end),
    ?assertEqual(ThirdNode, node(await_other(Successor))).

a_takeover_does_not_depend_on_the_mirror() ->
    callsign_fixture:restart(#{max_age_ms => 3000}),
    {Peer, _} = standby(1),
    First = await_other(undefined),
    supervise(0, a),
    eventually(fun() -> callsign:whereis_name(a) =:= callsign_table:find(a) end),
    ok = sys:suspend(callsign_mirror),
    on(Peer, fun() -> application:stop(callsign) end),
    ?assertEqual(node(), node(await_other(First))).

a_child_that_is_ignored_frees_the_name() ->
    Test = self(),
    Start = fun() -> Test ! ignore end,
    {ok, Pid} = callsign_singleton:start_link(a, #{start => {erlang, apply, [Start, []]}}),
    receive
        ignore -> eventually(fun() -> command("list $E") =:= "done\n" end)
    end,
    ?assert(is_process_alive(Pid)).

a_standby_that_stops_leaves_the_queue() ->
    command("put $E :a 5 6"),
    Top = supervise(0, a),
    await_tickets(2),
    ok = gen_server:stop(Top),
    await_tickets(0).

a_lost_name_is_no_crash() ->
    Top = supervise(0, a),
    First = await_other(undefined),
    command("remove $E :a"),
    Second = await_other(First),
    link(Second),
    ok = gen_server:stop(Top),
    ?assertEqual(shutdown, exit_reason(Second)).

it_starts_during_an_outage() ->
    command("sandbox kill 1"),
    callsign_fixture:restart(#{}),
    supervise(0, a),
    command("sandbox heal"),
    ?assertEqual(node(), node(await_other(undefined))).

a_child_must_use_the_name() ->
    #{start := {Module, Function, Arguments}} = spec(b),
    {ok, Pid} = apply(Module, Function, Arguments),
    ?assertEqual({not_registered, a}, exit_reason(Pid)),
    ?assertEqual(undefined, callsign:whereis_name(b)).

spec(ChildName) ->
    callsign:singleton(a, #{id => a, start => {callsign_fixture, start_link, [ChildName]}}).

supervise(Intensity, ChildName) ->
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, Intensity, [spec(ChildName)]}),
    Top.

%% Returns when the name has this many tickets.
standby(Tickets) ->
    Peer = peer(#{}),
    on(Peer, fun() -> unlink(supervise(0, a)) end),
    await_tickets(Tickets),
    {Peer, on(Peer, fun erlang:node/0)}.

await_tickets(Tickets) ->
    Target = ["/api/locks?name=:a&env_id=", integer_to_list(callsign_config:get(env_id))],
    Request = #{target => Target, expect => <<"locks">>},
    eventually(fun() -> length(map_get(<<"locks">>, ask(Request))) =:= Tickets end).

await_other(Former) ->
    eventually(fun() -> not lists:member(callsign:whereis_name(a), [undefined, Former]) end),
    callsign:whereis_name(a).
