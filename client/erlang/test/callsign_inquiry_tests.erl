%% How a singleton stops. A pause stands for a move, because it needs no second node.
-module(callsign_inquiry_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1, handle_call/3, terminate/2]).

-import(callsign_fixture, [command/1, eventually/1, exit_reason/1]).
-import(callsign_endings_tests, [begin_record/1, last_end/1]).

-define(NAME, <<"a">>).

stop_test_() ->
    callsign_fixture:tests(#{stop_timeout_ms => 600000}, [
        fun a_stop_outlasts_the_ttl_and_saves_the_state/0,
        fun each_process_of_a_tree_may_save/0,
        fun no_process_outlives_the_stop/0,
        fun no_process_of_a_late_init_outlives_the_stop/0,
        fun a_removal_kills_without_a_stop/0,
        fun a_removal_ends_the_stop/0,
        fun a_replacement_ends_the_stop/0,
        fun an_outage_ends_the_stop/0,
        fun without_an_answer_the_tree_is_killed/0,
        fun shutdown_limits_the_stop/0,
        fun the_setting_limits_the_stop/0,
        fun brutal_kill_is_no_failure/0,
        fun a_child_that_does_not_trap_exits_is_killed/0,
        fun a_crash_in_terminate_is_a_failure/0,
        fun a_late_or_crashed_shutdown_is_a_failure/0,
        fun a_supervisor_that_gives_up_has_failed/0,
        fun the_stop_follows_the_init/0,
        fun a_child_without_the_name_is_killed/0,
        fun a_pause_during_a_restart_is_no_crash/0
    ]).

a_stop_outlasts_the_ttl_and_saves_the_state() ->
    callsign_fixture:restart(#{ttl_ms => 3000}),
    Top = top(worker(registered)),
    Child = begin_stop(),
    timer:sleep(3500),
    finish(Child, fun() -> callsign:checkpoint(?NAME, "last") end),
    ?assertEqual(shutdown, exit_reason(Child)),
    ?assertEqual(removed, callsign:why_killed(Child)),
    ?assertMatch({ok, <<"last">>, _}, callsign:get_value(?NAME)),
    assert_end(<<"stopped">>, none, Top).

each_process_of_a_tree_may_save() ->
    Top = top(tree(worker(plain))),
    Leaf = begin_stop(),
    finish(Leaf, fun() ->
        yes = callsign:register_name(inner, self()),
        {ok, _} = callsign:set_value(?NAME, "inner", #{if_held => inner}),
        callsign:checkpoint(?NAME, "last")
    end),
    ?assertEqual(shutdown, exit_reason(Leaf)),
    ?assertMatch({ok, <<"last">>, _}, callsign:get_value(?NAME)),
    assert_end(<<"stopped">>, none, Top).

no_process_outlives_the_stop() ->
    top(worker(registered)),
    Child = next(began),
    Helper = gen_server:call(Child, fun start_helper/0),
    pause(),
    finish(next(stopping), fun() -> ok end),
    last_end(?NAME),
    ?assertNot(is_process_alive(Helper)).

no_process_of_a_late_init_outlives_the_stop() ->
    top(worker({slow, registered})),
    Child = next(began),
    pause(),
    eventually(fun() -> callsign:why_killed(Child) =:= removed end),
    Test = self(),
    finish(Child, fun() -> Test ! {helper, start_helper()} end),
    Helper = next(helper),
    finish(next(stopping), fun() -> ok end),
    last_end(?NAME),
    ?assertNot(is_process_alive(Helper)).

%% It survives the exit of its parent.
start_helper() ->
    {ok, Helper} = proc_lib:start_link(erlang, apply, [fun linger/0, []]),
    Helper.

linger() ->
    process_flag(trap_exit, true),
    proc_lib:init_ack({ok, self()}),
    timer:sleep(infinity).

a_removal_kills_without_a_stop() ->
    top(worker(registered)),
    Child = next(began),
    command("remove $E a"),
    ?assertEqual(killed, exit_reason(Child)),
    ?assertEqual([], stops()).

a_removal_ends_the_stop() ->
    ends_the_stop("remove $E a", removed).

a_replacement_ends_the_stop() ->
    ends_the_stop("resume $E a && callsign put $E a 5 6", removed).

an_outage_ends_the_stop() ->
    callsign_fixture:restart(#{ttl_ms => 3000}),
    ends_the_stop("sandbox pause 1", no_proof).

ends_the_stop(Command, Loss) ->
    Top = top(tree(worker(plain))),
    Root = callsign:whereis_name(?NAME),
    Leaf = begin_stop(),
    command(Command),
    ?assertEqual(killed, exit_reason(Leaf)),
    ?assertEqual(Loss, callsign:why_killed(Root)),
    ?assert(is_process_alive(Top)).

without_an_answer_the_tree_is_killed() ->
    Top = top(worker(registered)),
    Child = next(began),
    ok = sys:suspend(callsign_lookup),
    pause(),
    ?assertEqual(killed, exit_reason(Child)),
    ok = sys:resume(callsign_lookup),
    ?assertEqual([], stops()),
    assert_end(<<"stopped">>, none, Top).

shutdown_limits_the_stop() ->
    Top = top((worker(registered))#{shutdown := 300}),
    ?assertEqual(killed, exit_reason(begin_stop())),
    assert_end(<<"failed">>, <<"stop timed out">>, Top).

the_setting_limits_the_stop() ->
    callsign_fixture:restart(#{stop_timeout_ms => 300}),
    Top = top(tree(worker(plain))),
    ?assertEqual(killed, exit_reason(begin_stop())),
    assert_end(<<"failed">>, <<"stop timed out">>, Top).

brutal_kill_is_no_failure() ->
    Top = top((worker(registered))#{shutdown := brutal_kill}),
    Child = next(began),
    pause(),
    ?assertEqual(killed, exit_reason(Child)),
    assert_end(<<"stopped">>, none, Top).

a_child_that_does_not_trap_exits_is_killed() ->
    Top = top(worker(registered)),
    Child = next(began),
    true = gen_server:call(Child, fun() -> process_flag(trap_exit, false) end),
    ok = sys:suspend(callsign_lookup),
    pause(),
    ?assertEqual(killed, exit_reason(Child)),
    {messages, Waiting} = process_info(whereis(callsign_lookup), messages),
    ?assertEqual([], [Lookup || {'$gen_call', _From, Lookup} <- Waiting]),
    ok = sys:resume(callsign_lookup),
    assert_end(<<"stopped">>, none, Top).

a_crash_in_terminate_is_a_failure() ->
    Top = top(worker(registered)),
    finish(begin_stop(), fun() -> exit(disk_full) end),
    assert_end(<<"failed">>, <<"disk_full">>, Top).

a_late_or_crashed_shutdown_is_a_failure() ->
    ok = gen_server:stop(top((worker(registered))#{shutdown := 50})),
    ?assertMatch({_, <<"failed">>, <<"stop timed out">>}, last_end(?NAME)),
    Late = next(began),
    Late = next(stopping),
    Top = top(worker(registered)),
    exit(Top, shutdown),
    finish(next(stopping), fun() -> exit(disk_full) end),
    ?assertMatch({_, <<"failed">>, <<"disk_full">>}, last_end(?NAME)).

a_supervisor_that_gives_up_has_failed() ->
    top(tree(worker(plain))),
    exit(next(began), kill),
    ?assertMatch({_, <<"failed">>, <<"supervisor gave up">>}, last_end(?NAME)).

the_stop_follows_the_init() ->
    Top = top(worker({slow, registered})),
    Child = next(began),
    pause(),
    eventually(fun() -> callsign:why_killed(Child) =:= removed end),
    finish(Child, fun() -> ok end),
    finish(next(stopping), fun() -> callsign:checkpoint(?NAME, "last") end),
    ?assertEqual(shutdown, exit_reason(Child)),
    assert_end(<<"stopped">>, none, Top).

a_child_without_the_name_is_killed() ->
    Top = top(worker({slow, plain})),
    Child = next(began),
    pause(),
    ?assertEqual(killed, exit_reason(Child)),
    assert_end(<<"stopped">>, none, Top).

%% The node learns of the pause only from the refusal of its pass.
a_pause_during_a_restart_is_no_crash() ->
    callsign_fixture:restart(#{restart_ms => 600000}),
    Top = top(worker(registered), 1),
    Child = next(began),
    ok = sys:suspend(callsign_lease),
    pause(),
    exit(Child, kill),
    eventually(fun() -> callsign_holders:holder(?NAME) =/= {ok, Child} end),
    ok = sys:resume(callsign_lease),
    assert_end(<<"failed">>, <<"killed">>, Top).

%% The node has also queued again, and its supervisor has counted no restart.
assert_end(Outcome, Reason, Top) ->
    ?assertEqual({<<"paused">>, Outcome, Reason}, last_end(?NAME)),
    command("resume $E a"),
    next(began),
    ?assert(is_process_alive(Top)).

begin_stop() ->
    Child = next(began),
    pause(),
    Child = next(stopping).

%% The command would wait for the stop.
pause() ->
    Body = #{name => ?NAME, env_id => callsign_config:get(env_id)},
    Post = #{method => "POST", target => "/api/singletons/pause", body => Body},
    callsign_fixture:ask(Post#{expect => <<"changed">>}).

finish(Child, Fun) ->
    Child ! {finish, Fun}.

stops() ->
    {messages, Messages} = process_info(self(), messages),
    [Pid || {stopping, Pid} <- Messages].

next(Tag) ->
    receive
        {Tag, Pid} -> Pid
    after 30000 -> error({no_message, Tag})
    end.

top(Child) ->
    top(Child, 0).

%% The start of a slow child is not awaited.
top(#{id := Id} = Child, Intensity) ->
    begin_record(?NAME),
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, Intensity, []}),
    Start = fun() -> {ok, _} = supervisor:start_child(Top, callsign:singleton(?NAME, Child)) end,
    case Id of
        {slow, _} -> spawn(Start);
        _ -> Start()
    end,
    Top.

tree(Child) ->
    Start = {supervisor, start_link, [callsign_fixture, {supervisor, 0, [Child]}]},
    #{id => tree, start => Start, type => supervisor}.

%% It is linked to the test, and terminate/2 and a slow init wait for finish/2.
worker(Mode) ->
    Via = [{via, callsign, ?NAME} || Mode =:= registered orelse Mode =:= {slow, registered}],
    Start = {gen_server, start_link, Via ++ [?MODULE, {self(), Mode}, []]},
    #{id => Mode, start => Start, shutdown => infinity}.

init({Test, Mode}) ->
    process_flag(trap_exit, true),
    link(Test),
    Test ! {began, self()},
    case Mode of
        {slow, _} -> await_finish();
        _ -> ok
    end,
    {ok, Test}.

handle_call(Fun, _From, Test) ->
    {reply, Fun(), Test}.

%% A kill reaches the parent first, so the worker may see that exit before its own signal.
terminate(killed, _Test) ->
    ok;
terminate(_Reason, Test) ->
    Test ! {stopping, self()},
    await_finish().

await_finish() ->
    receive
        {finish, Fun} -> Fun()
    end.
