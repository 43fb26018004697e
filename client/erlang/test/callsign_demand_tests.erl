%% Processes on demand. CALLSIGN_ERLANG_STARTS sets the size of the bursts.
-module(callsign_demand_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1, start_or_ignore/1]).
-import(callsign_fixture, [command/1, concurrently/2, eventually/1, set_timeout/1]).

demand_test_() ->
    callsign_fixture:tests(#{}, [
        fun all_callers_get_one_process/0,
        fun the_holder_is_returned_after_ignore/0,
        fun a_holder_on_another_node_wins_against_a_queued_start/0,
        fun all_callers_get_the_ignore_of_init/0,
        fun a_queued_start_needs_no_lookup/0,
        fun a_burst_under_a_supervisor_succeeds/0,
        fun a_burst_under_many_supervisors_succeeds/0,
        fun a_burst_of_plain_starts_succeeds/0,
        fun it_works_again_after_an_outage/0,
        fun failures_reach_the_caller/0
    ]).

local_mode_test_() ->
    callsign_fixture:tests(#{mode => local}, [
        fun all_callers_get_one_process/0,
        fun the_holder_is_returned_after_ignore/0,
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

the_holder_is_returned_after_ignore() ->
    {ok, Top} = supervisor:start_link(?MODULE, simple),
    Callers = queue_starts(fun(_) -> callsign:whereis_or_start(a, Top, [a]) end, 20),
    Results = run_starts(Callers),
    ?assertEqual([{ok, callsign:whereis_name(a)}], Results).

a_holder_on_another_node_wins_against_a_queued_start() ->
    Here = callsign_fixture:peer(#{}),
    There = callsign_fixture:on(callsign_fixture:peer(#{}), fun erlang:node/0),
    callsign_fixture:on(Here, fun() ->
        process_flag(trap_exit, true),
        {ok, Top} = supervisor:start_link(?MODULE, simple),
        Callers = queue_starts(fun(_) -> callsign:whereis_or_start(a, Top, [a]) end, 3),
        ok = sys:suspend(callsign_mirror),
        Holder = erpc:call(There, callsign_fixture, holder, [a]),
        ?assertEqual([{ok, Holder}], run_starts(Callers)),
        ?assertEqual([], supervisor:which_children(Top))
    end).

all_callers_get_the_ignore_of_init() ->
    Top = supervisor([]),
    Spec = #{start => {gen_server, start_link, [{via, callsign, a}, ?MODULE, ignore, []]}},
    Callers = queue_starts(fun(_) -> callsign:whereis_or_start(a, Top, Spec) end, 20),
    ?assertEqual([ignore], run_starts(Callers)).

a_queued_start_needs_no_lookup() ->
    Top = supervisor([]),
    Callers = queue_starts(fun(_) -> callsign:whereis_or_start(a, Top, spec(a)) end, 1),
    ok = sys:suspend(callsign_lookup),
    ?assertMatch([{ok, _}], run_starts(Callers)).

%% Returns when all callers have found their names free. No child starts before run_starts/1.
queue_starts(Start, Count) ->
    ok = sys:suspend(callsign_demand),
    Callers = [spawn_link(fun() -> exit(Start(N)) end) || N <- lists:seq(1, Count)],
    Queued = {message_queue_len, Count},
    eventually(fun() -> process_info(whereis(callsign_demand), message_queue_len) =:= Queued end),
    Callers.

%% Returns the distinct results and exit reasons.
run_starts(Callers) ->
    ok = sys:resume(callsign_demand),
    lists:usort(lists:map(fun callsign_fixture:exit_reason/1, lists:reverse(Callers))).

a_burst_under_a_supervisor_succeeds() ->
    {ok, Top} = supervisor:start_link(?MODULE, simple),
    burst(fun(N) -> callsign:whereis_or_start(N, Top, [N]) end).

a_burst_under_many_supervisors_succeeds() ->
    {ok, _} = callsign_burst:start_link(64),
    burst(fun(N) -> callsign_burst:whereis_or_start(N, 64) end).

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
    Callers = queue_starts(Start, 200),
    command("sandbox pause 1"),
    set_timeout(300),
    ?assertMatch([{callsign, {unavailable, _}}], run_starts(Callers)),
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

start_or_ignore(Name) ->
    case callsign_fixture:start_link(Name) of
        {error, {already_started, _}} -> ignore;
        Result -> Result
    end.

init(ignore) ->
    ignore;
init(simple) ->
    Child = #{id => child, start => {?MODULE, start_or_ignore, []}, restart => temporary},
    {ok, {#{strategy => simple_one_for_one}, [Child]}}.
