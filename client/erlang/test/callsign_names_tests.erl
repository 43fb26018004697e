%% Names whose holder is dead or unreachable.
-module(callsign_names_tests).

-include_lib("eunit/include/eunit.hrl").

-export([start_or_link/1]).
-import(callsign_fixture, [eventually/1, holder/1, on/2, peer/1]).

names_test_() ->
    callsign_fixture:tests(#{}, [
        fun a_takeover_costs_one_restart/0,
        fun a_dead_pid_is_not_returned/0,
        fun a_start_waits_for_an_unreachable_holder/0
    ]).

%% The monitor of the holder is suspended, so only the supervisor learns of the exit.
a_takeover_costs_one_restart() ->
    First = peer(#{restart_ms => 200}),
    Pid = on(First, fun() -> holder(a) end),
    on(peer(#{}), fun() ->
        Child = #{id => a, start => {?MODULE, start_or_link, [a]}},
        {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, 1, [Child]}),
        unlink(Top),
        callsign_fixture:await_memory(a, Pid),
        ok = sys:suspend(callsign_liveness),
        exit(Pid, kill),
        eventually(fun() -> lists:member(a, callsign:local_names()) end),
        Successor = callsign:whereis_name(a),
        ?assertMatch([{a, Successor, _, _}], supervisor:which_children(Top))
    end).

%% At the end, the mirror is suspended, and still has the second holder.
a_dead_pid_is_not_returned() ->
    First = on(peer(#{restart_ms => 600000}), fun() -> holder(a) end),
    on(peer(#{}), fun() ->
        Restart = fun() -> erpc:call(node(First), callsign_fixture, holder, [a]) end,
        ?assertEqual({error, {already_started, First}}, callsign_fixture:start_link(a)),
        callsign_fixture:await_memory(a, First),
        ok = gen_server:stop(First),
        eventually(fun() -> callsign:whereis_name(a) =:= undefined end),
        Second = Restart(),
        callsign_fixture:await_memory(a, Second),
        lists:foreach(fun sys:suspend/1, [callsign_mirror, callsign_liveness]),
        callsign_table:set_fresh_until(callsign_clock:now() + 600000),
        ok = gen_server:stop(Second),
        Third = Restart(),
        process_flag(trap_exit, true),
        ?assertEqual({error, {already_started, Third}}, callsign_fixture:start_link(a))
    end).

%% This node has no distribution, and so reaches no other.
a_start_waits_for_an_unreachable_holder() ->
    Peer = peer(#{}),
    Pid = on(Peer, fun() -> holder(a) end),
    callsign_fixture:restart(#{ttl_ms => 1000, timeout_ms => 1000}),
    eventually(fun() -> (catch callsign:whereis_or_start(a, self(), [])) =:= {ok, Pid} end),
    callsign_fixture:restart(#{ttl_ms => 60000, timeout_ms => 30000}),
    Waiter = spawn_link(fun() -> exit(callsign:register_name(a, self())) end),
    Pausing = {current_function, {timer, sleep, 1}},
    eventually(fun() -> process_info(Waiter, current_function) =:= Pausing end),
    ?assertEqual(Pid, callsign:whereis_name(a)),
    on(Peer, fun() -> application:stop(callsign) end),
    ?assertEqual(yes, callsign_fixture:exit_reason(Waiter)).

start_or_link(Name) ->
    callsign_fixture:link_if_taken(callsign_fixture:start_link(Name)).
