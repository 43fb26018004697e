%% What the cluster knows about the start and the role of a singleton.
-module(callsign_starts_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_fixture, [ask/1, command/1, eventually/1]).
-import(callsign_endings_tests, [begin_record/1]).

-define(NAME, <<"a">>).

starts_test_() ->
    callsign_fixture:tests(#{restart_ms => 600000}, [
        fun a_singleton_is_a_service_that_starts_with_its_init/0,
        fun a_report_outlasts_an_outage/0,
        fun a_restart_reports_with_its_own_token/0,
        fun a_plain_name_has_no_marks/0,
        fun a_plain_name_ends_a_failed_start/0
    ]).

a_singleton_is_a_service_that_starts_with_its_init() ->
    Top = top(0),
    Starter = next_start(),
    ?assertMatch(#{<<"condition">> := <<"starting">>, <<"kind">> := <<"service">>}, read()),
    Starter ! succeed,
    await(<<"running">>),
    callsign_fixture:restart(#{}),
    await(<<"down">>),
    ok = gen_server:stop(Top).

a_report_outlasts_an_outage() ->
    top(0),
    start_unreported(),
    command("sandbox kill 1"),
    callsign_fixture:set_timeout(100),
    1 = erlang:trace_pattern({callsign_request, abandon, 1}, true),
    [erlang:trace(whereis(Worker), true, [call]) || Worker <- workers()],
    lists:foreach(fun sys:resume/1, workers()),
    receive
        {trace, _, call, {_, abandon, _}} -> callsign_fixture:set_timeout(30000)
    end,
    command("sandbox heal"),
    await(<<"running">>).

a_restart_reports_with_its_own_token() ->
    top(1),
    exit(start_unreported(), kill),
    Starter = next_start(),
    lists:foreach(fun sys:resume/1, workers()),
    lists:foreach(fun sys:get_state/1, workers()),
    ?assertMatch(#{<<"condition">> := <<"starting">>}, read()),
    Starter ! succeed,
    await(<<"running">>).

a_plain_name_has_no_marks() ->
    begin_record(?NAME),
    callsign_fixture:holder(?NAME),
    ?assertMatch(#{<<"condition">> := <<"running">>}, read()),
    ?assertNot(is_map_key(<<"kind">>, read())).

a_plain_name_ends_a_failed_start() ->
    Top = top(0),
    next_start() ! fail,
    shutdown = callsign_fixture:exit_reason(Top),
    callsign_fixture:holder(?NAME),
    await(<<"running">>).

%% Returns the child, while the workers are suspended.
start_unreported() ->
    lists:foreach(fun sys:suspend/1, workers()),
    next_start() ! succeed,
    eventually(fun() -> is_pid(callsign:whereis_name(?NAME)) end),
    callsign:whereis_name(?NAME).

workers() ->
    [Id || #{id := Id} <- callsign_starts:child_specs()].

top(Intensity) ->
    begin_record(?NAME),
    Test = self(),
    Child = #{id => a, start => {erlang, apply, [fun() -> start(Test) end, []]}},
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, Intensity, []}),
    spawn(supervisor, start_child, [Top, callsign:singleton(?NAME, Child)]),
    Top.

start(Test) ->
    Test ! {starting, self()},
    receive
        succeed -> {ok, spawn_link(timer, sleep, [infinity])};
        fail -> {error, on_purpose}
    end.

next_start() ->
    receive
        {starting, Starter} -> Starter
    after 30000 -> error(no_start)
    end.

await(Condition) ->
    eventually(fun() -> map_get(<<"condition">>, read()) =:= Condition end).

read() ->
    Target = ["/api/singletons?name=a&env_id=", integer_to_list(callsign_config:get(env_id))],
    #{<<"singletons">> := [Singleton]} = ask(#{target => Target, expect => <<"singletons">>}),
    Singleton.
