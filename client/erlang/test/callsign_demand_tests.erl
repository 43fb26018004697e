%% Processes on demand. CALLSIGN_ERLANG_STARTS sets the size of the bursts.
-module(callsign_demand_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1]).
-import(callsign_fixture, [command/1, concurrently/2, eventually/1, set_timeout/1]).

demand_test_() ->
    callsign_fixture:tests(#{}, [
        fun all_callers_get_one_process/0,
        fun a_burst_under_a_supervisor_succeeds/0,
        fun a_burst_of_plain_starts_succeeds/0,
        fun it_works_again_after_an_outage/0,
        fun failures_reach_the_caller/0
    ]).

local_mode_test_() ->
    callsign_fixture:tests(#{mode => local}, [
        fun all_callers_get_one_process/0,
        fun failures_reach_the_caller/0,
        fun the_local_mode_does_not_use_the_cluster/0
    ]).

all_callers_get_one_process() ->
    Top = supervisor([]),
    Start = fun(_) -> callsign:whereis_or_start(a, Top, spec(a)) end,
    [{ok, First}] = lists:usort(concurrently(Start, 50)),
    {ok, _} = callsign:whereis_or_start(b, Top, spec(b)),
    ?assertEqual([a, b], lists:sort(callsign:local_names())),
    exit(First, kill),
    ?assertEqual([b], callsign:local_names()),
    [{ok, Second}] = lists:usort(concurrently(Start, 50)),
    ?assertMatch({a, Second, _, _}, lists:keyfind(a, 1, supervisor:which_children(Top))).

a_burst_under_a_supervisor_succeeds() ->
    {ok, Top} = supervisor:start_link(?MODULE, simple),
    burst(fun(N) -> callsign:whereis_or_start(N, Top, [N]) end).

a_burst_of_plain_starts_succeeds() ->
    burst(fun(N) -> {ok, callsign_fixture:holder(N)} end).

burst(Start) ->
    Count = list_to_integer(os:getenv("CALLSIGN_ERLANG_STARTS", "200")),
    Results = concurrently(Start, Count),
    ?assertEqual([{ok, callsign:whereis_name(N)} || N <- lists:seq(1, Count)], Results),
    ?assertEqual(Count, callsign:local_count()).

%% The outage begins when the starts are queued for the supervisor.
it_works_again_after_an_outage() ->
    callsign_fixture:restart(#{ttl_ms => 3000}),
    Top = supervisor([]),
    Start = fun(Name) -> callsign:whereis_or_start(Name, Top, spec(Name)) end,
    {ok, First} = Start(a),
    ok = sys:suspend(callsign_demand),
    Callers = [spawn_link(fun() -> Start(N) end) || N <- lists:seq(1, 200)],
    Queued = {message_queue_len, length(Callers)},
    eventually(fun() -> process_info(whereis(callsign_demand), message_queue_len) =:= Queued end),
    command("sandbox pause 1"),
    set_timeout(300),
    ok = sys:resume(callsign_demand),
    Reasons = lists:map(fun callsign_fixture:exit_reason/1, lists:reverse(Callers)),
    ?assertMatch([{callsign, {unavailable, _}}], lists:usort(Reasons)),
    eventually(fun() -> not is_process_alive(First) end),
    command("sandbox heal"),
    set_timeout(30000),
    ?assertMatch({ok, _}, Start(a)).

failures_reach_the_caller() ->
    Top = supervisor([]),
    Returning = fun(Result) -> #{start => {erlang, hd, [[Result]]}} end,
    ?assertEqual(ignore, callsign:whereis_or_start(a, Top, Returning(ignore))),
    ?assertEqual({error, bad}, callsign:whereis_or_start(a, Top, Returning({error, bad}))),
    ?assertEqual({error, {not_registered, a}}, callsign:whereis_or_start(a, Top, spec(b))),
    ?assertEqual([], supervisor:which_children(Top)),
    Other = callsign_fixture:holder(b),
    ?assertEqual({error, {already_started, Other}}, callsign:whereis_or_start(a, Top, spec(b))),
    ok = gen_server:stop(Top),
    ?assertExit(noproc, callsign:whereis_or_start(a, Top, spec(a))),
    ?assertExit(noproc, callsign:whereis_or_start(a, missing, spec(a))).

the_local_mode_does_not_use_the_cluster() ->
    supervisor([callsign:singleton(a, spec(a))]),
    eventually(fun() -> callsign:local_names() =:= [a] end),
    ?assertEqual(no, callsign:register_name(a, self())),
    yes = callsign:register_name(b, self()),
    Token = callsign:token(b),
    ok = callsign:unregister_name(b),
    ?assertEqual(undefined, callsign:whereis_name(b)),
    ?assert(gen_server:call(callsign_fixture:holder(b), token) > Token),
    ?assertEqual("done\n", command("list $E")).

spec(Name) ->
    #{id => child, start => {callsign_fixture, start_link, [Name]}}.

supervisor(Children) ->
    {ok, Top} = supervisor:start_link(callsign_fixture, {supervisor, 0, Children}),
    Top.

init(simple) ->
    Child = #{id => child, start => {callsign_fixture, start_link, []}, restart => temporary},
    {ok, {#{strategy => simple_one_for_one}, [Child]}}.
