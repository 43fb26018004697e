%% What tests/conformance cannot see from outside of a node. The lists name scripted servers.
-module(callsign_members_tests).

-include_lib("eunit/include/eunit.hrl").

-define(CLUSTER, "e470487619e541254d280c03376980c4").
-define(OTHER_CLUSTER, "00000000000000000000000000000001").
-define(CONFIRMED, "200 OK\r\nCallsign-Cluster: " ?CLUSTER).
-define(GET, #{target => "/test", expect => <<"a">>}).

members_test_() ->
    callsign_fixture:tests(#{}, [
        fun members_outlive_the_processes/0,
        fun the_stream_learns_and_leaves_a_dropped_endpoint/0,
        fun the_setting_prevents_learning/0,
        fun short_requests_get_past_silent_endpoints/0,
        fun only_a_refusal_by_another_cluster_has_no_effect/0,
        fun another_cluster_at_a_given_endpoint_decides_nothing/0,
        fun a_late_response_of_the_former_cluster_does_not_count/0,
        fun only_a_change_without_an_effect_follows_a_move/0,
        fun a_move_kills_holders_and_drops_their_queued_changes/0,
        fun a_move_drops_the_queued_change_of_a_former_holder/0
    ]).

members_outlive_the_processes() ->
    start(#{}, serve("503 No"), [serve(?CONFIRMED)]),
    [
        begin
            ok = supervisor:terminate_child(callsign_sup, Id),
            {ok, _} = supervisor:restart_child(callsign_sup, Id)
        end
     || {Id, _, _, _} <- supervisor:which_children(callsign_sup)
    ],
    ?assertEqual(#{<<"a">> => 1}, callsign_fixture:ask(?GET)).

%% Each stream names only the next server, and stays open.
the_stream_learns_and_leaves_a_dropped_endpoint() ->
    Last = serve(silent),
    start(#{}, serve("503 No"), [serve({stream, serve({stream, Last})})]),
    Expected = (callsign_config:member(Last))#{cluster => <<?CLUSTER>>},
    callsign_fixture:eventually(fun() ->
        callsign_roster:learned(callsign_members:roster()) =:= [Expected]
    end).

the_setting_prevents_learning() ->
    start(#{fixed_endpoints => true}, serve("503 No"), [serve(?CONFIRMED)]),
    ?assertEqual([], callsign_roster:learned(callsign_members:roster())).

%% Each request ends before a silence would begin another turn.
short_requests_get_past_silent_endpoints() ->
    start(#{}, serve(silent), [serve(?CONFIRMED) | [serve(silent) || _ <- lists:seq(1, 13)]]),
    ?assertMatch({ok, _}, retry(20, callsign_request:new())).

retry(Times, Client0) ->
    case callsign_request:send(Client0, ?GET, callsign_clock:now() + 240) of
        {{error, _}, Client} when Times > 1 -> retry(Times - 1, Client);
        {Result, _Client} -> Result
    end.

only_a_refusal_by_another_cluster_has_no_effect() ->
    ?assertMatch({error, {unknown, _}}, change_at("200 OK")),
    ?assertMatch({error, {unknown, _}}, change_at("200 OK\r\nCallsign-Cluster: 1")),
    ?assertMatch({error, {unavailable, _}}, change_at("421 Wrong")).

%% With this pause, each endpoint gets one attempt.
change_at(Head) ->
    start(#{}, serve("503 No"), [serve(Head)]),
    send((change())#{pause_ms => 30000}).

%% If a proxy removes the header, the other cluster carries the request out.
another_cluster_at_a_given_endpoint_decides_nothing() ->
    List = binary_to_list(other_list(<<"127.0.0.1:1">>)),
    [
        begin
            start(#{}, serve(only_for_test(Head)), []),
            {error, {Kind, Cause}} = send((change())#{expect := any, pause_ms => 30000}),
            ?assertNotEqual(nomatch, string:find(Cause, "another cluster"))
        end
     || {Head, Kind} <- [{"421 No", unavailable}, {"200 OK\r\nCallsign-Members: " ++ List, unknown}]
    ].

%% A list in the response to the node's watch could be the first one, and so name the own cluster.
only_for_test(Head) ->
    fun
        (<<"GET /test", _/binary>>) -> Head;
        (_Watch) -> "503 No"
    end.

a_late_response_of_the_former_cluster_does_not_count() ->
    move_during("GET /test", ?CONFIRMED),
    ?assertMatch({error, {refused, <<"value_exists">>, _}}, send(?GET)).

only_a_change_without_an_effect_follows_a_move() ->
    move_during("PUT /api/values", ?CONFIRMED),
    ?assertExit({callsign, {unknown, _}}, callsign:set_value(<<"a">>, <<"b">>)),
    move_during("PUT /api/values", "503 No"),
    ?assertEqual(conflict, callsign:set_value(<<"a">>, <<"b">>, #{})).

%% The node moves before the former cluster responds with `Head'. The new one refuses the request.
move_during(Prefix, Head) ->
    Respond = fun(Request) ->
        case {string:prefix(Request, Prefix), string:find(Request, ?OTHER_CLUSTER)} of
            {nomatch, _} ->
                "503 No";
            {_, nomatch} ->
                [Given] = callsign_config:get(endpoints),
                callsign_members:move([{Given, other_list(<<"127.0.0.1:1">>)}]),
                Head;
            _ ->
                "409 No"
        end
    end,
    start(#{}, serve(Respond), []).

%% The node moves to the same cluster, which would therefore still accept the token.
a_move_kills_holders_and_drops_their_queued_changes() ->
    {Worker, Holder} = queue_checkpoint(),
    callsign_holders:stop_for(fun() ->
        false = is_process_alive(Holder),
        callsign_members:move([])
    end),
    ?assertEqual(no_proof, callsign:why_killed(Holder)),
    ok = sys:resume(Worker),
    _ = sys:get_state(Worker, infinity),
    ?assertEqual(not_found, callsign:get_value(<<"a">>)).

%% The release is held back, so the cluster would accept the token here too.
a_move_drops_the_queued_change_of_a_former_holder() ->
    {Worker, Holder} = queue_checkpoint(),
    spawn(callsign_holders, unregister, [<<"a">>]),
    callsign_fixture:eventually(fun() -> callsign:local_names() =:= [] end),
    callsign_holders:stop_for(fun() -> callsign_members:move([]) end),
    ok = sys:resume(Worker),
    ?assertMatch({callsign, {unavailable, _}}, callsign_fixture:exit_reason(Holder)),
    ?assertEqual(not_found, callsign:get_value(<<"a">>)).

%% The worker and the lease stay suspended.
queue_checkpoint() ->
    Number = 1 + erlang:phash2(<<"a">>, length(callsign_values:child_specs())),
    Worker = whereis(list_to_atom(lists:concat([callsign_values_, Number]))),
    ok = sys:suspend(Worker),
    Holder = spawn_link(fun() ->
        yes = callsign:register_name(<<"a">>, self()),
        callsign:checkpoint(<<"a">>, <<"late">>)
    end),
    callsign_fixture:eventually(fun() -> process_info(Worker, messages) =/= {messages, []} end),
    ok = sys:suspend(callsign_lease),
    {Worker, Holder}.

change() ->
    maps:merge(?GET, #{idempotency_key => <<"k">>, headers => []}).

send(Request) ->
    Deadline = callsign_clock:now() + 30000,
    {Result, _Client} = callsign_request:send(callsign_request:new(), Request, Deadline),
    Result.

other_list(Self) ->
    binary:replace(list(Self, [Self]), <<?CLUSTER>>, <<?OTHER_CLUSTER>>).

%% The settings last only for this run of the application.
start(Settings, Given, Others) ->
    callsign_fixture:restart(Settings#{endpoints => <<"http://", Given/binary>>}),
    [application:unset_env(callsign, Key) || Key <- [endpoints | maps:keys(Settings)]],
    callsign_members:learn(callsign_config:member(Given), list(Given, [Given | Others])).

list(Self, Addresses) ->
    Fields = #{version => <<"7be1c4a09d3f5e62">>, cluster => <<?CLUSTER>>, addresses => Addresses},
    iolist_to_binary(callsign_codec:to_json(Fields#{self => Self, local => Self})).

serve(Head) ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {ip, loopback}, {active, false}]),
    {ok, Port} = inet:port(Listener),
    [spawn(fun() -> accept(Listener, Head) end) || Head =/= silent],
    <<"127.0.0.1:", (integer_to_binary(Port))/binary>>.

accept(Listener, Head) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} ->
            spawn(fun() -> accept(Listener, Head) end),
            case gen_tcp:recv(Socket, 0) of
                {ok, Request} when is_function(Head) -> respond(Socket, Head(Request));
                {ok, _Request} -> respond(Socket, Head);
                {error, _} -> ok
            end,
            gen_tcp:close(Socket);
        {error, _} ->
            ok
    end.

respond(Socket, {stream, Next}) ->
    Head = "HTTP/1.0 " ?CONFIRMED "\r\nContent-Type: text/event-stream\r\n\r\n",
    gen_tcp:send(Socket, [Head, "event: members\ndata: ", list(<<>>, [Next]), "\n\n"]),
    ping(Socket);
respond(Socket, Head) ->
    gen_tcp:send(Socket, ["HTTP/1.0 ", Head, "\r\n\r\n", body(Head)]).

ping(Socket) ->
    gen_tcp:send(Socket, ":\n\n"),
    case gen_tcp:recv(Socket, 0, 500) of
        {error, timeout} -> ping(Socket);
        _ -> ok
    end.

body("409" ++ _) -> "{\"type\":\"urn:callsign:problem:value_exists\"}";
body("421" ++ _) -> "{\"type\":\"urn:callsign:problem:wrong_cluster\"}";
body("503" ++ _) -> "{\"type\":\"urn:callsign:problem:no_leader\"}";
body(_Head) -> "{\"a\":1}".
