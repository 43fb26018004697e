%% The order of a node's changes. A relay in front of the replica holds each request that has the
%% word LATE, and delivers it when the test says so, even if its sender has gone. It closes
%% the connection at the first request with the word LOST, and reports those with the word SHOWN.
-module(callsign_writer_tests).

-include_lib("eunit/include/eunit.hrl").

-import(callsign_fixture, [exit_reason/1, restart/1, set_timeout/1]).

-define(WAIT_MS, 30000).
-define(SOCKET, [binary, {active, false}]).

order_test_() ->
    Restore = fun(ok) ->
        application:unset_env(callsign, endpoints),
        application:unset_env(callsign, fixed_endpoints)
    end,
    Tests = callsign_fixture:tests(#{}, [
        fun a_change_that_has_timed_out_replaces_no_later_one/0,
        fun the_change_of_a_killed_caller_replaces_no_later_one/0,
        fun the_queued_change_of_a_killed_caller_is_not_sent/0,
        fun the_order_outlasts_the_application/0,
        fun a_superseded_change_is_sent_again_for_a_caller_that_waits/0,
        fun a_change_that_has_succeeded_supersedes_no_running_one/0
    ]),
    {setup, fun() -> ok end, Restore, Tests}.

a_change_that_has_timed_out_replaces_no_later_one() ->
    Relay = start_relay(),
    time_out(a),
    {ok, Revision} = callsign:set_value(a, "second"),
    ?assertEqual([<<"409">>], deliver(Relay)),
    ?assertEqual({ok, <<"second">>, Revision}, callsign:get_value(a)).

the_change_of_a_killed_caller_replaces_no_later_one() ->
    Relay = start_relay(),
    Caller = call_at(1, fun() -> callsign:set_value(a, "LATE") end),
    await_held(),
    exit(Caller, kill),
    killed = exit_reason(Caller),
    {ok, Revision} = exit_reason(call_at(2, fun() -> callsign:set_value(a, "second") end)),
    ?assertEqual([<<"409">>], deliver(Relay)),
    _ = sys:get_state(callsign_values_1, infinity),
    ?assertEqual({ok, <<"second">>, Revision}, callsign:get_value(a)).

the_queued_change_of_a_killed_caller_is_not_sent() ->
    start_relay(),
    Worker = whereis(callsign_values_1),
    ok = sys:suspend(Worker),
    Caller = call_at(1, fun() -> callsign:set_value(a, "first") end),
    callsign_fixture:eventually(fun() -> process_info(Worker, messages) =/= {messages, []} end),
    exit(Caller, kill),
    killed = exit_reason(Caller),
    {ok, Revision} = exit_reason(call_at(2, fun() -> callsign:set_value(a, "second") end)),
    ok = sys:resume(Worker),
    _ = sys:get_state(Worker, infinity),
    ?assertEqual({ok, <<"second">>, Revision}, callsign:get_value(a)).

the_order_outlasts_the_application() ->
    Relay = start_relay(),
    Caller = call_at(1, fun() -> callsign:set_value(a, "LATE") end),
    await_held(),
    restart(#{}),
    ?assertMatch({callsign, {unknown, _}}, exit_reason(Caller)),
    {ok, Revision} = callsign:set_value(a, "second"),
    ?assertEqual([<<"409">>], deliver(Relay)),
    ?assertEqual({ok, <<"second">>, Revision}, callsign:get_value(a)).

a_superseded_change_is_sent_again_for_a_caller_that_waits() ->
    Relay = start_relay(),
    Waiting = call_at(1, fun() -> callsign:set_value(a, "LATE", #{if_absent => true}) end),
    await_held(),
    ok = exit_reason(call_at(2, fun() -> time_out(b) end)),
    {ok, _} = exit_reason(call_at(2, fun() -> callsign:set_value(b, "second") end)),
    %% A copy that arrives after the renumbered one gets the result of that.
    ?assertEqual([<<"409">>], deliver(Relay) -- [<<"201">>]),
    {ok, Revision} = exit_reason(Waiting),
    ?assertEqual({ok, <<"LATE">>, Revision}, callsign:get_value(a)).

a_change_that_has_succeeded_supersedes_no_running_one() ->
    Relay = start_relay(),
    Slow = call_at(1, fun() -> callsign:set_value(a, "LATE") end),
    await_held(),
    {ok, _} = exit_reason(call_at(2, fun() -> callsign:set_value(b, "LOST") end)),
    {Next, Floor} = number_and_floor(),
    ?assertEqual(Next - 2, Floor),
    ?assertEqual([<<"201">>], deliver(Relay)),
    ?assertMatch({ok, _}, exit_reason(Slow)),
    ?assertMatch({_, Next}, number_and_floor()).

%% Those of one more change.
number_and_floor() ->
    Text = "SHOWN" ++ integer_to_list(erlang:unique_integer([positive])),
    {ok, _} = exit_reason(call_at(2, fun() -> callsign:set_value(c, Text) end)),
    {messages, Messages} = process_info(self(), messages),
    [Request | _] = [Shown || {shown, Shown} <- Messages, string:find(Shown, Text) =/= nomatch],
    Pattern = "Callsign-Writer: \\w+ (\\d+) (\\d+)",
    {match, [Number, Floor]} = re:run(Request, Pattern, [{capture, all_but_first, list}]),
    {list_to_integer(Number), list_to_integer(Floor)}.

time_out(Key) ->
    {ok, _} = callsign:set_value(opens_a_connection, ""),
    set_timeout(500),
    ?assertExit({callsign, {unknown, _}}, callsign:set_value(Key, "LATE")),
    set_timeout(?WAIT_MS).

%% Runs `Fun' in a process that uses this worker, and that exits with the result.
call_at(Worker, Fun) ->
    Pid = spawn(fun() ->
        receive
            run -> exit(Fun());
            discard -> ok
        end
    end),
    case 1 + erlang:phash2(Pid, length(callsign_values:child_specs())) of
        Worker ->
            link(Pid),
            Pid ! run,
            Pid;
        _ ->
            Pid ! discard,
            call_at(Worker, Fun)
    end.

%% Returns a switch, whose first number is 0 while the relay holds requests. The second one counts
%% those with the word LOST.
start_relay() ->
    #{host := Host, port := Port} = uri_string:parse(os:getenv("CALLSIGN_ENDPOINTS")),
    {ok, Listener} = gen_tcp:listen(0, [{ip, loopback}, {backlog, 64} | ?SOCKET]),
    {ok, Own} = inet:port(Listener),
    Relay = #{test => self(), switch => atomics:new(2, []), host => Host, port => Port},
    spawn(fun() -> accept(Listener, Relay) end),
    restart(#{endpoints => lists:concat(["127.0.0.1:", Own]), fixed_endpoints => true}),
    map_get(switch, Relay).

await_held() ->
    receive
        {held, _Connection, _Request} = Held -> self() ! Held
    after ?WAIT_MS -> error(nothing_held)
    end.

%% Returns the distinct statuses of the responses to the held requests for the key a.
deliver(Switch) ->
    atomics:put(Switch, 1, 1),
    {messages, Messages} = process_info(self(), messages),
    IsForA = fun(Request) -> binary:match(Request, <<"key=%3Aa">>) =/= nomatch end,
    lists:usort([status(Connection) || {held, Connection, Request} <- Messages, IsForA(Request)]).

status(Connection) ->
    receive
        {status, Connection, Status} -> Status
    after ?WAIT_MS -> error(no_response)
    end.

accept(Listener, #{host := Host, port := Port} = Relay) ->
    case gen_tcp:accept(Listener) of
        {ok, Client} ->
            spawn(fun() -> accept(Listener, Relay) end),
            {ok, Replica} = gen_tcp:connect(Host, Port, [binary]),
            ok = inet:setopts(Client, [{active, true}]),
            forward(Client, Replica, Relay);
        {error, closed} ->
            ok
    end.

forward(Client, Replica, #{test := Test, switch := Switch} = Relay) ->
    receive
        {tcp, Client, Request} ->
            [Test ! {shown, Request} || binary:match(Request, <<"SHOWN">>) =/= nomatch],
            [exit(lost) || is_first_lost(Request, Switch)],
            case atomics:get(Switch, 1) =:= 0 andalso binary:match(Request, <<"LATE">>) of
                {_, _} -> Test ! {status, self(), hold(Request, Client, Replica, Relay)};
                _ -> gen_tcp:send(Replica, Request)
            end,
            forward(Client, Replica, Relay);
        {tcp, Replica, Response} ->
            gen_tcp:send(Client, Response),
            forward(Client, Replica, Relay);
        {tcp_closed, _Either} ->
            ok
    end.

is_first_lost(Request, Switch) ->
    binary:match(Request, <<"LOST">>) =/= nomatch andalso atomics:add_get(Switch, 2, 1) =:= 1.

hold(Request, Client, Replica, #{test := Test, switch := Switch}) ->
    Test ! {held, self(), Request},
    callsign_fixture:eventually(fun() -> atomics:get(Switch, 1) =:= 1 end),
    ok = gen_tcp:send(Replica, Request),
    receive
        {tcp, Replica, <<"HTTP/1.1 ", Status:3/binary, _/binary>> = Response} ->
            gen_tcp:send(Client, Response),
            Status
    end.
