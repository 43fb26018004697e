%% Calls by name while a singleton moves between two nodes. Its terminate callback, and on request
%% its init, wait for the test. No limit ends unless a test sets one.
-module(callsign_moves_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1, handle_call/3, handle_cast/2, terminate/2]).
-export([callback_mode/0, handle_event/4, terminate/3]).

-import(callsign_fixture, [ask/1, eventually/1, on/2, peer/1]).

-define(NAME, <<"a">>).
-define(VIA, {via, callsign, ?NAME}).
-define(BRIEF_MS, 10).

moves_test_() ->
    callsign_fixture:tests(#{stop_timeout_ms => 600000}, [
        fun calls_of_gen_server_wait/0,
        fun calls_of_gen_statem_wait/0,
        fun calls_wait_for_the_successor_of_a_killed_child/0,
        fun nothing_else_waits/0,
        fun local_calls_reach_the_child_until_its_stop/0,
        fun a_waiter_that_the_child_calls_gives_up/0,
        fun a_waiter_gives_up_for_a_chain_of_calls/0,
        fun a_waiter_gives_up_for_the_init_of_the_successor/0,
        fun other_callers_and_monitors_end_no_wait/0,
        fun a_waiter_in_demand_gives_up_before_the_child_is_killed/0,
        fun a_waiter_that_is_asked_to_stop_gives_up/0,
        fun no_tree_that_stops_waits/0,
        fun no_terminate_callback_waits/0,
        fun a_pause_ends_the_wait/0,
        fun no_call_waits_during_a_pause/0,
        fun no_call_waits_after_a_removal/0,
        fun the_wait_is_limited/0,
        fun the_wait_outlasts_the_former_node/0,
        fun a_node_that_connects_later_waits_too/0,
        fun a_silent_node_prevents_no_stop/0,
        fun another_environment_does_not_wait/0
    ]).

calls_of_gen_server_wait() ->
    expect_waits(gen_server, [
        fun call/0,
        fun() -> gen_server:call(?VIA, node, infinity) end
    ]).

calls_of_gen_statem_wait() ->
    expect_waits(gen_statem, [
        fun() -> gen_statem:call(?VIA, node) end,
        fun() -> gen_statem:call(?VIA, node, 30000) end,
        fun() -> gen_statem:call(?VIA, node, {dirty_timeout, 30000}) end
    ]).

expect_waits(Behaviour, Calls) ->
    [Old, New] = Peers = pair(registered(Behaviour)),
    move(),
    await_step(Old, terminate),
    Callers = [begin_waiting(Peer, Call) || Peer <- Peers, Call <- Calls],
    finish_step(Old, terminate),
    ?assertEqual([node_of(New)], lists:usort([result(Caller) || Caller <- Callers])),
    lists:foreach(fun await_no_move/1, Peers).

calls_wait_for_the_successor_of_a_killed_child() ->
    [_Old, New] = Peers = pair((unnamed())#{shutdown := brutal_kill}),
    move_into_init(New),
    Callers = [begin_waiting(Peer, fun call/0) || Peer <- Peers],
    ?assertMatch({'EXIT', {noproc, _}}, in_step(New, init, fun call/0)),
    finish_step(New, init),
    ?assertEqual([node_of(New)], lists:usort([result(Caller) || Caller <- Callers])).

nothing_else_waits() ->
    [Old, _New] = Peers = pair(registered(gen_server)),
    move(),
    Leaving = await_step(Old, terminate),
    [on(Peer, fun() -> expect_no_wait(Leaving) end) || Peer <- Peers],
    ?assertMatch({'EXIT', {calling_self, _}}, in_step(Old, terminate, fun call/0)),
    ?assertMatch({timeout, _}, in_step(Old, terminate, fun exit_of_calling_helper/0)).

exit_of_calling_helper() ->
    callsign_fixture:exit_reason(spawn_link(fun brief_call/0)).

expect_no_wait(Leaving) ->
    ?assertMatch([{Leaving, _}], callsign_moves:find(?NAME)),
    ?assertEqual(Leaving, callsign:whereis_name(?NAME)),
    ?assertEqual(Leaving, callsign:send(?NAME, hello)),
    ?assertEqual(ok, gen_server:cast(?VIA, hello)),
    ?assertEqual(ok, gen_statem:cast(?VIA, hello)),
    ?assertEqual(timeout, gen_server:receive_response(gen_server:send_request(?VIA, node), 0)),
    ?assertEqual(timeout, gen_statem:receive_response(gen_statem:send_request(?VIA, node), 0)),
    ?assertExit(timeout, gen_server:stop(?VIA, normal, ?BRIEF_MS)),
    ?assertExit(timeout, gen_statem:stop(?VIA, normal, ?BRIEF_MS)),
    ?assertExit({timeout, _}, sys:get_state(?VIA, ?BRIEF_MS)),
    ?assertEqual({error, {already_started, Leaving}}, gen_server:start(?VIA, ?MODULE, none, [])).

%% The time between the notice and the stop is short, so the test takes both steps itself.
local_calls_reach_the_child_until_its_stop() ->
    [Old, _New] = pair(registered(gen_server)),
    eventually(fun() -> is_pid(find(Old)) end),
    Leaving = find(Old),
    on(Old, fun() ->
        Notice = #{key => ?NAME, leaving => Leaving, stop_ms => 600000, announcer => Leaving},
        callsign_moves:note(node(), Notice#{env_id => callsign_config:get(env_id)})
    end),
    ?assertMatch([_], moves(Old)),
    ?assertEqual(node_of(Old), on(Old, fun call/0)),
    on(Old, fun() -> callsign_moves:close(?NAME) end),
    begin_waiting(Old, fun call/0).

a_waiter_that_the_child_calls_gives_up() ->
    [Old, _New] = Peers = stopping_pair(),
    Calls = [fun call/0, fun() -> gen_statem:call(?VIA, node, 30000) end],
    Helpers = [waiting_helper(Peer, Call) || Peer <- Peers, Call <- Calls],
    [expect_noproc(in_step(Old, terminate, fun() -> outcome(Pid) end)) || Pid <- Helpers].

a_waiter_gives_up_for_a_chain_of_calls() ->
    [Old, New] = stopping_pair(),
    Waiter = waiting_helper(Old, fun call/0),
    Middle = on(New, fun start_helper/0),
    Chain = fun() -> gen_server:call(Middle, {run, fun() -> outcome(Waiter) end}, infinity) end,
    expect_noproc(in_step(Old, terminate, Chain)).

a_waiter_gives_up_for_the_init_of_the_successor() ->
    [_Old, New] = Peers = pair((unnamed())#{shutdown := brutal_kill}),
    [on(Peer, fun() -> callsign_fixture:set_timeout(600000) end) || Peer <- Peers],
    move_into_init(New),
    Helper = waiting_helper(New, fun call/0),
    expect_noproc(in_step(New, init, fun() -> outcome(Helper) end)).

%% The child monitors a waiter and its caller, and is in a call of a third process.
other_callers_and_monitors_end_no_wait() ->
    [Old, New] = stopping_pair(),
    Waiter = waiting_helper(New, fun call/0),
    Caller = on(New, fun() -> spawn(fun() -> serve(fun() -> outcome(Waiter) end) end) end),
    Third = on(Old, fun start_helper/0),
    in_step(Old, terminate, fun() ->
        [monitor(process, Pid) || Pid <- [Waiter, Caller]],
        gen_server:call(Third, {run, fun() -> await_looks(Waiter) end}, infinity)
    end),
    finish_step(Old, terminate),
    ?assertEqual(node_of(New), result({New, Caller})).

a_waiter_in_demand_gives_up_before_the_child_is_killed() ->
    [Old, New] = pair((registered(gen_server))#{shutdown := 12000}),
    move(),
    await_step(Old, terminate),
    Idle = begin_waiting(New, fun call/0),
    {New, Helper} = begin_waiting(New, fun call/0),
    expect_noproc(in_step(Old, terminate, fun() -> result_here(Helper) end)),
    finish_step(Old, terminate),
    ?assertEqual(node_of(New), result(Idle)).

a_waiter_that_is_asked_to_stop_gives_up() ->
    [_Old, New] = stopping_pair(),
    Stopped = waiting_helper(New, fun call/0),
    ?assertEqual(ok, on(New, fun() -> gen_server:stop(Stopped) end)),
    Reason = on(New, fun() ->
        process_flag(trap_exit, true),
        {ok, Child} = gen_server:start_link(?MODULE, helper, []),
        gen_server:cast(Child, {run, fun call/0}),
        exit(Child, shutdown),
        callsign_fixture:exit_reason(Child)
    end),
    ?assertEqual(shutdown, Reason).

%% The calls come from a process below the child, whose stack has no terminate callback.
no_tree_that_stops_waits() ->
    [_Old, New] = stopping_pair(),
    Pause = fun(_Top) -> steer(<<"b">>, "pause", <<"changed">>) end,
    Stop = fun(Top) -> on(New, fun() -> spawn(gen_server, stop, [Top]) end) end,
    lists:foreach(
        fun({Name, Cause}) ->
            Top = on(New, fun() -> start_singleton(Name, unnamed()) end),
            eventually(fun() -> is_pid(on(New, fun() -> callsign:whereis_name(Name) end)) end),
            Cause(Top),
            ?assertMatch({timeout, _}, in_step(New, terminate, fun exit_of_calling_helper/0)),
            finish_step(New, terminate),
            eventually(fun() -> on(New, fun() -> callsign_tree:starter(Name) end) =:= none end)
        end,
        [{<<"b">>, Pause}, {<<"c">>, Stop}]
    ).

no_terminate_callback_waits() ->
    [_Old, New] = stopping_pair(),
    Reason = on(New, fun() ->
        {ok, {Pid, Monitor}} = gen_server:start_monitor(?MODULE, helper, []),
        spawn(gen_server, stop, [Pid, calls, infinity]),
        receive
            {'DOWN', Monitor, process, Pid, Why} -> Why
        end
    end),
    ?assertMatch({timeout, _}, Reason).

stopping_pair() ->
    [Old, _New] = Peers = pair(registered(gen_server)),
    move(),
    await_step(Old, terminate),
    Peers.

start_helper() ->
    {ok, Helper} = gen_server:start(?MODULE, helper, []),
    Helper.

%% A server outside of the tree that waits for the successor.
waiting_helper(Peer, Call) ->
    Helper = on(Peer, fun start_helper/0),
    on(Peer, fun() -> gen_server:cast(Helper, {run, Call}) end),
    eventually(fun() -> on(Peer, fun() -> is_waiting(Helper) end) end),
    Helper.

outcome(Helper) ->
    gen_server:call(Helper, outcome, infinity).

expect_noproc(Outcome) ->
    ?assertMatch({'EXIT', {noproc, _}}, Outcome).

%% Returns when the waiter has looked twice for processes that need it, or waits no more.
await_looks(Waiter) ->
    erpc:call(node(Waiter), fun() ->
        erlang:trace_pattern({callsign_waiter, is_needed, 2}, true, [call_count]),
        eventually(fun() ->
            {call_count, Count} = erlang:trace_info({callsign_waiter, is_needed, 2}, call_count),
            Count > 2 orelse not is_waiting(Waiter)
        end)
    end).

a_pause_ends_the_wait() ->
    [Old, _New] = Peers = pair(registered(gen_server)),
    move(),
    await_step(Old, terminate),
    Callers = [begin_waiting(Peer, fun brief_call/0) || Peer <- Peers],
    steer("pause", <<"changed">>),
    [?assertMatch({'EXIT', {timeout, _}}, result(Caller)) || Caller <- Callers].

no_call_waits_during_a_pause() ->
    [Old, _New] = Peers = pair(registered(gen_server)),
    steer("pause", <<"changed">>),
    await_step(Old, terminate),
    [?assertExit({timeout, _}, on(Peer, fun brief_call/0)) || Peer <- Peers],
    finish_step(Old, terminate),
    [eventually(fun() -> find(Peer) =:= undefined end) || Peer <- Peers],
    [?assertExit({noproc, _}, on(Peer, fun call/0)) || Peer <- Peers].

no_call_waits_after_a_removal() ->
    [_Old, New] = Peers = pair(unnamed()),
    on(New, fun slow_down_init/0),
    eventually(fun has_standby/0),
    callsign_fixture:command("remove $E a"),
    await_step(New, init),
    [eventually(fun() -> find(Peer) =:= undefined end) || Peer <- Peers],
    [?assertExit({noproc, _}, on(Peer, fun call/0)) || Peer <- Peers].

has_standby() ->
    #{<<"singletons">> := Singletons} = ask(callsign_singleton:request(?NAME)),
    [Count || #{<<"standby_count">> := Count} <- Singletons] =:= [1].

%% Only the caller's node has a short limit, so the announcer does not end the wait.
the_wait_is_limited() ->
    [_Old, New] = pair((unnamed())#{shutdown := brutal_kill}),
    on(New, fun() -> callsign_fixture:set_timeout(3000) end),
    move_into_init(New),
    ?assertExit({noproc, _}, on(New, fun call/0)),
    await_no_move(New).

the_wait_outlasts_the_former_node() ->
    [Old, New] = pair(unnamed()),
    on(New, fun slow_down_init/0),
    move(),
    finish_step(Old, terminate),
    await_step(New, init),
    Caller = begin_waiting(New, fun call/0),
    peer:stop(Old),
    eventually(fun() -> on(New, fun erlang:nodes/0) =:= [] end),
    on(New, fun() -> sys:get_state(callsign_moves) end),
    ?assertMatch([_], moves(New)),
    finish_step(New, init),
    ?assertEqual(node_of(New), result(Caller)).

a_node_that_connects_later_waits_too() ->
    [Old, New] = pair(registered(gen_server)),
    move(),
    await_step(Old, terminate),
    Late = peer(#{}),
    connect(Late, Old),
    eventually(fun() -> moves(Late) =/= [] end),
    Caller = begin_waiting(Late, fun call/0),
    finish_step(Old, terminate),
    ?assertEqual(node_of(New), result(Caller)).

a_silent_node_prevents_no_stop() ->
    [Old, New] = pair(registered(gen_server)),
    ok = on(New, fun() -> sys:suspend(callsign_moves) end),
    move(),
    await_step(Old, terminate),
    Caller = begin_waiting(Old, fun call/0),
    finish_step(Old, terminate),
    ?assertEqual(node_of(New), result(Caller)),
    ok = on(New, fun() -> sys:resume(callsign_moves) end),
    await_no_move(New).

another_environment_does_not_wait() ->
    [Old, _New] = pair(registered(gen_server)),
    Other = peer(#{env_id => 1 bsl 40}),
    connect(Other, Old),
    move(),
    await_step(Old, terminate),
    ?assertExit({noproc, _}, on(Other, fun call/0)).

%% The first node has the singleton, and the second one waits.
pair(Child) ->
    [Old, New] = Peers = [peer(#{}), peer(#{})],
    connect(New, Old),
    [on(Peer, fun() -> start_singleton(?NAME, Child) end) || Peer <- Peers],
    Peers.

start_singleton(Name, Child) ->
    Children = [callsign:singleton(Name, Child)],
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, 0, Children}),
    unlink(Top),
    Top.

connect(From, To) ->
    Node = node_of(To),
    true = on(From, fun() -> net_kernel:connect_node(Node) end).

node_of(Peer) ->
    on(Peer, fun erlang:node/0).

find(Peer) ->
    on(Peer, fun() -> callsign:whereis_name(?NAME) end).

moves(Peer) ->
    on(Peer, fun() -> callsign_moves:find(?NAME) end).

await_no_move(Peer) ->
    eventually(fun() -> moves(Peer) =:= [] end).

move() ->
    eventually(fun() -> maps:get(<<"moved">>, steer("move", any), false) end).

move_into_init(New) ->
    on(New, fun slow_down_init/0),
    move(),
    await_step(New, init).

slow_down_init() ->
    persistent_term:put(?MODULE, slow_init).

%% The command would wait for the stop.
steer(Action, Expect) ->
    steer(?NAME, Action, Expect).

steer(Name, Action, Expect) ->
    Body = #{name => Name, env_id => callsign_config:get(env_id)},
    Target = ["/api/singletons/", Action],
    ask(#{method => "POST", target => Target, body => Body, expect => Expect}).

call() ->
    gen_server:call(?VIA, node).

brief_call() ->
    gen_server:call(?VIA, node, ?BRIEF_MS).

%% Returns when one more process of that node waits for the successor.
begin_waiting(Peer, Call) ->
    Caller = on(Peer, fun() -> spawn(fun() -> serve(Call) end) end),
    eventually(fun() -> on(Peer, fun() -> is_waiting(Caller) end) end),
    {Peer, Caller}.

%% The gen_statem of OTP 25 may call from another process.
is_waiting(Caller) ->
    {monitors, Monitors} = process_info(Caller, monitors),
    Proxies = [Pid || {process, Pid} <- Monitors, is_pid(Pid), node(Pid) =:= node()],
    Stacks = [process_info(Pid, current_stacktrace) || Pid <- [Caller | Proxies]],
    Functions = [Function || {_, Stack} <- Stacks, {callsign_names, Function, _, _} <- Stack],
    lists:member(await_successor, Functions).

%% Keeps the result for result/1.
serve(Fun) ->
    Result = attempt(Fun),
    receive
        {result, From} -> From ! {self(), Result}
    end.

attempt(Fun) ->
    try
        Fun()
    catch
        exit:Reason -> {'EXIT', Reason}
    end.

result({Peer, Caller}) ->
    on(Peer, fun() -> result_here(Caller) end).

result_here(Caller) ->
    Caller ! {result, self()},
    receive
        {Caller, Result} -> Result
    end.

%% The child is registered locally under the name of the callback in which it waits.
await_step(Peer, Step) ->
    Find = fun() -> on(Peer, fun() -> whereis(step_name(Step)) end) end,
    eventually(fun() -> is_pid(Find()) end),
    Find().

in_step(Peer, Step, Fun) ->
    Child = await_step(Peer, Step),
    on(Peer, fun() -> Child ! {run, Fun} end),
    result({Peer, Child}).

finish_step(Peer, Step) ->
    Child = await_step(Peer, Step),
    on(Peer, fun() -> Child ! finish end).

step(Step) ->
    register(step_name(Step), self()),
    await_finish(),
    unregister(step_name(Step)).

step_name(init) -> child_in_init;
step_name(terminate) -> child_in_terminate.

await_finish() ->
    receive
        {run, Fun} ->
            serve(Fun),
            await_finish();
        finish ->
            ok
    end.

registered(Behaviour) ->
    Start = {Behaviour, start_link, [?VIA, ?MODULE, Behaviour, []]},
    #{id => child, start => Start, shutdown => infinity}.

%% It gets the name only after its init.
unnamed() ->
    Start = {gen_server, start_link, [?MODULE, gen_server, []]},
    #{id => child, start => Start, shutdown => infinity}.

init(Behaviour) ->
    process_flag(trap_exit, true),
    [step(init) || Behaviour =/= helper, persistent_term:get(?MODULE, none) =:= slow_init],
    case Behaviour of
        helper -> {ok, {helper, none}};
        gen_server -> {ok, none};
        gen_statem -> {ok, idle, none}
    end.

handle_call(node, _From, State) ->
    {reply, node(), State};
handle_call({run, Fun}, _From, State) ->
    {reply, Fun(), State};
handle_call(outcome, _From, {helper, Outcome} = State) ->
    {reply, Outcome, State}.

handle_cast({run, Fun}, {helper, _}) ->
    {noreply, {helper, attempt(Fun)}};
handle_cast(_Message, State) ->
    {noreply, State}.

terminate(calls, {helper, _}) -> brief_call();
terminate(_Reason, {helper, _}) -> ok;
terminate(shutdown, _State) -> step(terminate);
terminate(_Killed, _State) -> ok.

callback_mode() ->
    handle_event_function.

handle_event({call, From}, node, _State, _Data) ->
    {keep_state_and_data, {reply, From, node()}}.

terminate(Reason, _State, Data) ->
    terminate(Reason, Data).
