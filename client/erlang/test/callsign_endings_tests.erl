%% What the history says about singletons.
-module(callsign_endings_tests).

-include_lib("eunit/include/eunit.hrl").

-export([begin_record/1, last_end/1]).

-import(callsign_fixture, [ask/1, command/1, eventually/1, on/2]).

-define(STOPPED, {<<"released">>, <<"stopped">>, none}).
-define(FAILED(Reason), {<<"released">>, <<"failed">>, <<Reason>>}).

endings_test_() ->
    callsign_fixture:tests(#{}, [
        fun each_singleton_reports_only_the_type_of_its_own_crash/0,
        fun many_singletons_share_requests/0,
        fun a_failed_start_is_a_failure/0,
        fun a_shutdown_that_kills_is_no_crash/0,
        fun the_end_of_the_application_reports_for_each_singleton/0,
        fun a_failover_after_a_restart_has_one_row_for_each_node/0
    ]).

each_singleton_reports_only_the_type_of_its_own_crash() ->
    exit_together([
        {{{badmatch, "secret"}, []}, ?FAILED("badmatch")},
        {{#{'__struct__' => 'Elixir.KeyError', key => secret}, []}, ?FAILED("Elixir.KeyError")},
        {"secret", ?FAILED("exit")},
        {'a\r\n\x{20ac}', ?FAILED("a???")},
        {kill, ?FAILED("killed")},
        {{shutdown, {gen_server, call, [other, secret]}}, ?FAILED("shutdown")},
        {shutdown, ?STOPPED},
        {{shutdown, secret}, ?STOPPED}
    ]).

many_singletons_share_requests() ->
    Pair = [{boom, ?FAILED("boom")}, {shutdown, ?STOPPED}],
    exit_together(lists:append(lists:duplicate(20, Pair))).

%% All releases are queued together, with that of a plain registration.
exit_together(Cases) ->
    Named = [{integer_to_binary(N), Case} || {N, Case} <- lists:enumerate(Cases)],
    [supervise(Name, 0) || {Name, _} <- Named],
    Exits = [{Name, child(Name), Reason} || {Name, {Reason, _}} <- Named],
    All = Exits ++ [{plain, callsign_fixture:holder(plain), kill}],
    ok = sys:suspend(callsign_lease),
    [exit(Pid, Reason) || {_, Pid, Reason} <- All],
    [eventually(fun() -> callsign_holders:holder(Name) =:= {ok, none} end) || {Name, _, _} <- All],
    ok = sys:resume(callsign_lease),
    ok = callsign_lease:await_releases(),
    [?assertEqual(End, last_end(Name)) || {Name, {_, End}} <- Named],
    ?assertEqual("done\n", command("list $E")),
    ?assertEqual([], callsign_endings:releases()).

a_failed_start_is_a_failure() ->
    supervise(<<"a">>, 0, fun() -> {error, {no_database, "secret"}} end),
    ?assertEqual(?FAILED("no_database"), last_end(<<"a">>)).

a_shutdown_that_kills_is_no_crash() ->
    ok = gen_server:stop(supervise(<<"a">>, 0)),
    ?assertEqual(?STOPPED, last_end(<<"a">>)).

the_end_of_the_application_reports_for_each_singleton() ->
    callsign_fixture:restart(#{restart_ms => 60000}),
    [Crashing, Running] = [supervise(Name, 0) || Name <- [<<"a">>, <<"b">>]],
    exit(child(<<"a">>), boom),
    shutdown = callsign_fixture:exit_reason(Crashing),
    [{_, Singleton, _, _}] = supervisor:which_children(Running),
    ok = sys:suspend(Singleton),
    callsign_fixture:restart(#{}),
    ?assertEqual([?FAILED("boom"), ?STOPPED], [last_end(<<"a">>), last_end(<<"b">>)]).

a_failover_after_a_restart_has_one_row_for_each_node() ->
    callsign_fixture:restart(#{restart_ms => 2000}),
    supervise(<<"a">>, 1),
    Peer = callsign_fixture:peer(#{}),
    on(Peer, fun() -> unlink(supervise(<<"a">>, 0)) end),
    First = child(<<"a">>),
    exit(First, first),
    eventually(fun() -> child(<<"a">>) =/= First end),
    exit(child(<<"a">>), second),
    eventually(fun() -> node(child(<<"a">>)) =/= node() end),
    [Former, Present] = holders(<<"a">>),
    ?assertMatch(#{<<"reason">> := <<"second">>, <<"bad">> := true, <<"passes">> := 3}, Former),
    ?assertMatch(#{<<"gap_ms">> := Ms} when Ms >= 1900, Present).

supervise(Name, Intensity) ->
    supervise(Name, Intensity, fun() -> {ok, spawn_link(timer, sleep, [infinity])} end).

supervise(Name, Intensity, Start) ->
    begin_record(Name),
    Child = #{id => a, start => {erlang, apply, [Start, []]}, shutdown => brutal_kill},
    Children = [callsign:singleton(Name, Child)],
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, Intensity, Children}),
    Top.

%% The cluster records a name only after it has had a standby or a pause.
begin_record(Name) ->
    Body = #{name => Name, env_id => callsign_config:get(env_id)},
    Post = #{method => "POST", body => Body, expect => <<"changed">>},
    [
        ask(Post#{target => ["/api/singletons/", Verb]})
     || holders(Name) =:= [], Verb <- ["pause", "resume"]
    ].

child(Name) ->
    case callsign:whereis_name(Name) of
        undefined ->
            eventually(fun() -> is_pid(callsign:whereis_name(Name)) end),
            child(Name);
        Pid ->
            Pid
    end.

holders(Name) ->
    Target = ["/api/history?name=", Name, "&env_id=", integer_to_list(callsign_config:get(env_id))],
    maps:get(<<"holders">>, ask(#{target => Target, expect => any}), []).

last_end(Name) ->
    eventually(fun() -> is_map_key(<<"end">>, lists:last([#{} | holders(Name)])) end),
    Holder = lists:last(holders(Name)),
    #{<<"cause">> := Cause, <<"outcome">> := Outcome} = Holder,
    {Cause, Outcome, maps:get(<<"reason">>, Holder, none)}.
