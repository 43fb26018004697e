%% Names on one node.
-module(callsign_tests).

-include_lib("eunit/include/eunit.hrl").

-export([init/1, callback_mode/0, handle_event/4]).
-import(callsign_fixture, [ask/1, command/1, eventually/1, exit_reason/1, restart/1, start_link/1]).
-import(callsign_fixture, [concurrently/2, set_timeout/1]).

-define(VIA(Name), {via, callsign, Name}).

names_test_() ->
    callsign_fixture:tests(#{}, [
        fun behaviours_take_the_name/0,
        fun a_name_ends_with_its_process/0,
        fun a_process_can_register_again/0,
        fun one_of_many_starts_succeeds/0,
        fun many_callers_share_few_connections/0,
        fun concurrent_lookups_get_their_own_results/0,
        fun a_restart_keeps_the_name_ahead_of_waiters/0,
        fun an_operator_takes_names_away/0,
        fun a_restore_ends_holders/0,
        fun an_outage_is_an_exit_and_ends_holders/0,
        fun a_failed_registration_leaves_no_lock/0,
        fun the_lock_of_another_client_outlasts_the_application/0,
        fun a_busy_node_recognizes_a_late_acquire/0,
        fun holders_end_with_the_registry/0,
        fun the_name_of_a_killed_holder_is_not_taken_for_free/0,
        fun a_blocked_logger_delays_no_kill/0,
        fun a_wrong_setting_prevents_the_start/0
    ]).

behaviours_take_the_name() ->
    {ok, Server} = start_link(server),
    ?assertEqual({error, {already_started, Server}}, start_link(server)),
    ?assertEqual(no, callsign:register_name(server, self())),
    ?assertExit({callsign, not_holder}, callsign:token(server)),
    ?assertEqual(revision(":server"), gen_server:call(?VIA(server), token)),
    {ok, _} = gen_statem:start_link(?VIA({machine, 1}), ?MODULE, idle, []),
    ?assertEqual(idle, gen_statem:call(?VIA({machine, 1}), state)),
    {ok, _} = supervisor:start_link(?VIA(<<"top">>), callsign_fixture, {supervisor, 1, []}),
    ?assertEqual([], supervisor:which_children(?VIA(<<"top">>))).

a_name_ends_with_its_process() ->
    {ok, Pid} = start_link(a),
    ok = gen_server:stop(Pid),
    ?assertEqual(undefined, callsign:whereis_name(a)),
    ?assertExit({badarg, {a, hello}}, callsign:send(a, hello)),
    ?assertEqual({error, on_purpose}, gen_server:start(?VIA(b), callsign_fixture, failure, [])),
    eventually(fun is_empty/0).

a_process_can_register_again() ->
    Cycle = fun(_) ->
        yes = callsign:register_name(a, self()),
        Token = callsign:token(a),
        command("sandbox lose-response"),
        ok = callsign:unregister_name(a),
        ?assertEqual(undefined, callsign:whereis_name(a)),
        ?assert(is_empty()),
        Token
    end,
    Tokens = lists:map(Cycle, lists:seq(1, 3)),
    ?assertEqual(lists:usort(Tokens), Tokens).

one_of_many_starts_succeeds() ->
    Start = fun(_) -> gen_server:start(?VIA(a), callsign_fixture, {server, a}, []) end,
    Results = concurrently(Start, 50),
    [Pid] = [Started || {ok, Started} <- Results],
    ?assertEqual([{error, {already_started, Pid}}, {ok, Pid}], lists:usort(Results)).

%% The loss of one name makes the node list all of them, in several pages.
many_callers_share_few_connections() ->
    [First | Others] = concurrently(fun callsign_fixture:holder/1, 1500),
    ?assert(length(erlang:ports()) < 40),
    link(First),
    command("remove $E :1"),
    ?assertEqual(killed, exit_reason(First)),
    {ok, _} = start_link(1),
    ?assertEqual(Others, [callsign:whereis_name(N) || N <- lists:seq(2, 1500)]).

%% The long names exceed the size of one request. The empty one makes the replica refuse a request.
concurrent_lookups_get_their_own_results() ->
    command("put $E taken 9 1"),
    Key = fun
        (150) -> <<>>;
        (N) when N rem 7 =:= 0 -> <<"taken">>;
        (_) -> binary:copy(<<"x">>, 1000)
    end,
    Deadline = callsign_clock:now() + callsign_config:get(timeout_ms),
    Results = concurrently(fun(N) -> {Key(N), callsign_lookup:entry(Key(N), Deadline)} end, 300),
    ?assertMatch(
        [
            {<<>>, {error, {refused, <<"bad_name">>, _}}},
            {<<"taken">>, {ok, #{<<"node_id">> := 9}}},
            {<<"x", _/binary>>, {ok, none}}
        ],
        lists:usort(Results)
    ).

a_restart_keeps_the_name_ahead_of_waiters() ->
    restart(#{restart_ms => 60000}),
    Child = #{id => a, start => {callsign_fixture, start_link, [a]}},
    {ok, _} = supervisor:start_link(callsign_fixture, {supervisor, 5, [Child]}),
    command("node up 7 --ttl 600"),
    Item = #{name => <<":a">>, process_id => 1, env_id => callsign_config:get(env_id)},
    Acquire = #{method => "POST", target => "/api/locks", expect => <<"acquire">>},
    #{<<"acquire">> := [Ticket]} = ask(Acquire#{body => #{node_id => 7, acquire => [Item]}}),
    ?assertEqual(#{<<"state">> => <<"waiting">>}, Ticket),
    Crash = fun(_) ->
        exit(callsign:whereis_name(a), kill),
        eventually(fun() -> is_pid(callsign:whereis_name(a)) end),
        gen_server:call(?VIA(a), token, infinity)
    end,
    Tokens = lists:map(Crash, lists:seq(1, 5)),
    ?assertEqual(lists:usort(Tokens), Tokens).

an_operator_takes_names_away() ->
    {ok, Removed} = start_link(a),
    command("remove $E :a"),
    ?assertEqual(killed, exit_reason(Removed)),
    {ok, Revoked} = start_link(a),
    command(["node down --force ", hd(entry(":a"))]),
    ?assertEqual(killed, exit_reason(Revoked)),
    {ok, Replaced} = start_link(a),
    command("put $E :a 5 6"),
    ?assertEqual(killed, exit_reason(Replaced)),
    Causes = [callsign:why_killed(Pid) || Pid <- [Removed, Revoked, Replaced, self()]],
    ?assertEqual([removed, lease_ended, removed, undefined], Causes),
    ?assertExit({callsign, {foreign_holder, 5}}, callsign:whereis_name(a)),
    ?assertEqual(no, callsign:register_name(a, self())).

a_restore_ends_holders() ->
    restart(#{ttl_ms => 4000}),
    {ok, Pid} = start_link(a),
    Token = revision(":a"),
    command("snapshot save --timeout 30 $CALLSIGN_SANDBOX/backup"),
    Restored = callsign_clock:now(),
    command("snapshot restore --timeout 30 --replace $CALLSIGN_SANDBOX/backup"),
    ?assertEqual(killed, exit_reason(Pid)),
    {ok, _} = start_link(a),
    ?assert(callsign_clock:now() >= Restored + 4000),
    ?assert(revision(":a") > Token).

an_outage_is_an_exit_and_ends_holders() ->
    restart(#{ttl_ms => 3000}),
    {ok, Pid} = start_link(a),
    command("sandbox pause 1"),
    set_timeout(300),
    ?assertExit({callsign, {unavailable, _}}, callsign:whereis_name(b)),
    ?assertExit({callsign, {unavailable, _}}, callsign:register_name(b, self())),
    ?assertEqual(killed, exit_reason(Pid)),
    ?assertEqual(no_proof, callsign:why_killed(Pid)),
    ?assertExit({callsign, {unavailable, _}}, start_link(a)),
    command("sandbox heal"),
    set_timeout(30000),
    {ok, _} = start_link(a).

%% The cluster grants the name, but each response comes after its request was given up.
a_failed_registration_leaves_no_lock() ->
    restart(#{ttl_ms => 6000}),
    yes = callsign:register_name(first, self()),
    ok = callsign:unregister_name(first),
    command("sandbox latency 1 400"),
    set_timeout(500),
    ?assertExit({callsign, {unavailable, _}}, callsign:register_name(a, self())),
    command("sandbox heal"),
    eventually(fun is_empty/0).

the_lock_of_another_client_outlasts_the_application() ->
    {ok, Pid} = start_link(a),
    Item = #{name => <<"foreign">>, process_id => 7, env_id => callsign_config:get(env_id)},
    Body = #{node_id => list_to_integer(hd(entry(":a"))), acquire => [Item]},
    ask(#{method => "POST", target => "/api/locks", body => Body, expect => <<"acquire">>}),
    Entry = entry("foreign"),
    command("remove $E :a"),
    ?assertEqual(killed, exit_reason(Pid)),
    {ok, _} = start_link(a),
    restart(#{}),
    ?assertEqual(Entry, entry("foreign")).

a_busy_node_recognizes_a_late_acquire() ->
    Refused = #{<<"state">> => <<"refused">>, <<"code">> => <<"name_taken">>},
    Try = fun(Id, T0) ->
        T1 = callsign_tickets:acquire(Id, {<<"a">>, Id}, once, T0),
        {_, T2} = callsign_tickets:settle(#{<<"release">> => [], <<"acquire">> => [Refused]}, T1),
        T2
    end,
    Item = #{name => <<"a">>, process_id => 1},
    Doubted = callsign_tickets:doubt([Item], callsign_tickets:new(1)),
    Busy = lists:foldl(Try, Doubted, lists:seq(1, 30000)),
    Listed = callsign_codec:to_json(Item#{env_id => 1, state => held, token => 9}),
    {[], T} = callsign_tickets:audit([callsign_codec:from_json(iolist_to_binary(Listed))], Busy),
    ?assertEqual(#{release => [Item#{token => 9}], acquire => []}, callsign_tickets:batch(T)).

holders_end_with_the_registry() ->
    Crash = fun(Module) ->
        {ok, Pid} = start_link(a),
        exit(whereis(Module), kill),
        ?assertEqual(killed, exit_reason(Pid)),
        eventually(fun is_empty/0)
    end,
    lists:foreach(Crash, [callsign_holders, callsign_lease]),
    {ok, Last} = start_link(a),
    ok = application:stop(callsign),
    ?assertEqual(killed, exit_reason(Last)),
    ?assertExit({callsign, not_started}, callsign:whereis_name(a)),
    restart(#{}),
    eventually(fun is_empty/0).

the_name_of_a_killed_holder_is_not_taken_for_free() ->
    Hold = fun(Name) ->
        Pid = spawn(timer, sleep, [infinity]),
        monitor(process, Pid, [{tag, {killed, Name}}]),
        callsign_table:put_local(Name, Pid)
    end,
    FindNextKilled = fun(_) ->
        receive
            {{killed, Name}, _, process, _, killed} -> callsign_table:find(Name)
        end
    end,
    Names = lists:seq(1, 2000),
    lists:foreach(Hold, Names),
    spawn(fun callsign_table:kill_holders/0),
    ?assertEqual([miss], lists:usort(lists:map(FindNextKilled, Names))).

a_blocked_logger_delays_no_kill() ->
    ok = sys:suspend(callsign_log),
    an_operator_takes_names_away().

a_wrong_setting_prevents_the_start() ->
    ok = application:stop(callsign),
    Refusal = fun(Setting, Value) ->
        application:set_env(callsign, Setting, Value),
        {error, {{bad_config, Message}, _}} = application:start(callsign),
        application:unset_env(callsign, Setting),
        Message
    end,
    ?assertEqual(<<"there is no such setting: [endpoint]">>, Refusal(endpoint, "a:1")),
    ?assertEqual(<<"ttl_ms must be from 1000 to 600000">>, Refusal(ttl_ms, "10s")),
    ?assertEqual(<<"mode must be cluster or local">>, Refusal(mode, "local")),
    ?assertMatch(<<"set endpoints", _/binary>>, Refusal(endpoints, [])).

entry(Key) ->
    string:lexemes(command(["get $E ", Key]), "\t\n").

revision(Key) ->
    list_to_integer(lists:nth(3, entry(Key))).

is_empty() ->
    command("list $E") =:= "done\n".

init(State) -> {ok, State, none}.
callback_mode() -> handle_event_function.
handle_event({call, From}, state, State, none) -> {keep_state_and_data, {reply, From, State}}.
