%% Responses and certificates that a proxy in front of the replicas may send.
-module(callsign_http_tests).

-include_lib("eunit/include/eunit.hrl").
-include_lib("public_key/include/public_key.hrl").

-define(WAIT_MS, 30000).
-define(LISTEN, [binary, {ip, loopback}, {active, false}]).
-define(HOST, "replica.test").
-define(FIRST, {127, 0, 0, 1}).
-define(SECOND, {127, 0, 0, 2}).
-define(OK, "HTTP/1.1 200 OK\r\n").
-define(SIZED, "Content-Length: 2\r\n\r\n{}").
-define(CHUNKED, ?OK "Transfer-Encoding: Chunked\r\n\r\n").

http_test_() ->
    callsign_fixture:tests(#{}, [
        fun unusual_responses_are_read/0,
        fun a_closed_connection_is_replaced/0,
        fun malformed_responses_are_refused/0,
        fun a_missing_route_names_the_release/0,
        fun any_certificate_of_the_chain_can_be_trusted/0,
        fun trust_does_not_replace_the_other_checks/0,
        fun tls_has_the_priority_of_its_user/0,
        fun a_busy_node_changes_its_replica_without_a_handshake/0,
        fun a_spare_leaves_a_learned_endpoint_of_another_cluster/0
    ]).

%% ?HOST is not a replica, so a client that learns the members would forget its addresses.
addresses_test_() ->
    Fix = fun() -> application:set_env(callsign, fixed_endpoints, true) end,
    Restore = fun(ok) -> application:unset_env(callsign, fixed_endpoints) end,
    Tests = callsign_fixture:tests(#{}, [
        fun a_silent_address_is_tried_last/0,
        fun an_address_without_a_cluster_is_tried_last/0,
        fun addresses_are_kept_and_refreshed/0
    ]),
    {setup, Fix, Restore, Tests}.

unusual_responses_are_read() ->
    Responses = [
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" ?OK ?SIZED,
        "HTTP/1.1 200\r\n" ?SIZED,
        "\r\n" ?OK ?SIZED,
        "HTTP/1.1 200 OK\nContent-Length: 2\n\n{}",
        ?OK "CONTENT-LENGTH:\t02 \r\n\r\n{}",
        ?OK "Content-Length: 2, 2\r\n" ?SIZED,
        ?OK "Empty:\r\nFolded: a\r\n b\r\nLatin: \xe9\r\n" ?SIZED,
        [?OK "Long: ", lists:duplicate(60000, $a), "\r\n" ?SIZED],
        [?OK, [["H", integer_to_list(N), ": a\r\n"] || N <- lists:seq(1, 200)], ?SIZED],
        ?CHUNKED "1 ;a=b\r\n{\r\n01\r\n}\r\n0\r\nTrailer: a\r\n\r\n",
        ?OK ?SIZED "HTTP/1.1 408 Request Timeout\r\n" ?SIZED
    ],
    [?assertEqual({Text, ok}, {Text, get_twice(plain(Text, keep))}) || Text <- Responses].

a_closed_connection_is_replaced() ->
    Responses = [?OK "\r\n{}", ?OK "Connection: a, Close\r\n" ?SIZED, "HTTP/1.0 200 OK\r\n" ?SIZED],
    [?assertEqual({Text, ok}, {Text, get_twice(plain(Text, close))}) || Text <- Responses].

a_silent_address_is_tried_last() ->
    expect_second_address(plain("", keep)).

an_address_without_a_cluster_is_tried_last() ->
    Problem = "{\"type\":\"urn:callsign:problem:no_leader\"}",
    Head = io_lib:format("HTTP/1.1 503 No\r\nContent-Length: ~b\r\n\r\n", [length(Problem)]),
    expect_second_address(plain([Head, Problem], keep)).

expect_second_address(#{port := Port} = Faulty) ->
    Test = self(),
    Response = ?OK "Content-Length: 7\r\n\r\n{\"a\":1}",
    Serve = fun(Socket) -> respond(Test, gen_tcp, Socket, Response, keep) end,
    {ok, Listener} = gen_tcp:listen(Port, [binary, {ip, ?SECOND}, {active, false}]),
    spawn(fun() -> accept(Listener, Serve) end),
    Endpoint = Faulty#{host := ?HOST},
    with_hosts([?FIRST, ?SECOND], fun() ->
        Client = callsign_request:new([Endpoint]),
        Request = #{target => "/", expect => <<"a">>},
        ?assertMatch({{ok, _}, _}, callsign_request:send(Client, Request, deadline())),
        ?assertEqual({ok, [?SECOND, ?FIRST]}, callsign_addresses:find(Endpoint))
    end).

addresses_are_kept_and_refreshed() ->
    Find = fun() -> callsign_addresses:find(#{host => ?HOST}) end,
    ?assertEqual({error, nxdomain}, with_hosts([], Find)),
    ?assertEqual({ok, [?FIRST]}, with_hosts([?FIRST], Find)),
    ?assertEqual({ok, [?FIRST]}, with_hosts([], Find)),
    with_hosts([?SECOND], fun() ->
        callsign_fixture:eventually(fun() -> Find() =:= {ok, [?SECOND]} end)
    end).

%% Lookups may outlive Fun, so this node never asks a name server afterwards either.
with_hosts(Addresses, Fun) ->
    ok = inet_db:set_lookup([file]),
    [ok = inet_db:add_host(Address, [?HOST]) || Address <- Addresses],
    try
        Fun()
    after
        lists:foreach(fun inet_db:del_host/1, Addresses)
    end.

malformed_responses_are_refused() ->
    Responses = [
        "SSH-2.0\r\n",
        ?OK "Content-Length: 1\r\n" ?SIZED,
        ?CHUNKED "x\r\n",
        lists:duplicate(200, "HTTP/1.1 100 Continue\r\n\r\n")
    ],
    [?assertEqual({Text, malformed}, {Text, get_twice(plain(Text, keep))}) || Text <- Responses].

a_missing_route_names_the_release() ->
    Problem = "{\"type\":\"urn:callsign:problem:route_not_found\"}",
    Head = io_lib:format("HTTP/1.1 404 No\r\nContent-Length: ~b\r\n\r\n", [length(Problem)]),
    Client = callsign_request:new([plain([Head, Problem], keep)]),
    %% With this pause, the request ends after its first attempt.
    Get = #{target => "/api/values?key=a", expect => bytes, pause_ms => 4 * ?WAIT_MS},
    {{error, {unavailable, Cause}}, _} = callsign_request:send(Client, Get, deadline()),
    ?assertNotEqual(nomatch, string:find(Cause, "all replicas need release 0.12.0 or later")),
    ?assertEqual(nomatch, string:find(Cause, "not_found")).

any_certificate_of_the_chain_can_be_trusted() ->
    {[Own, Issuer, Root], Key} = chain([named(1)]),
    [
        ?assertEqual(ok, get_with(Trusted, Sent, Key))
     || Trusted <- [[Own], [Issuer], [Root, Issuer]],
        Sent <- [[Own], [Own, Issuer], [Own, Issuer, Root]]
    ],
    {Single, SingleKey} = self_signed([named(1)]),
    ?assertEqual(ok, get_with(Single, Single, SingleKey)).

trust_does_not_replace_the_other_checks() ->
    Expired = [named(1), {validity, {{2001, 1, 1}, {2002, 1, 1}}}],
    Wrong = [chain([named(2)]), chain(Expired), self_signed([named(2)]), self_signed(Expired)],
    [
        ?assertMatch({tls_alert, _}, get_with([Trusted], Sent, Key))
     || {Chain, Key} <- Wrong, Trusted <- Chain, Sent <- [[hd(Chain)], Chain]
    ],
    {Unrelated, _} = chain([named(1)]),
    [
        ?assertMatch({tls_alert, _}, get_with(Unrelated, Sent, Key))
     || {Chain, Key} <- [chain([named(1)]), self_signed([named(1)])], Sent <- [[hd(Chain)], Chain]
    ].

tls_has_the_priority_of_its_user() ->
    {Chain, Key} = chain([named(1)]),
    trust(Chain),
    Endpoint = secure(Chain, Key),
    Before = processes(),
    process_flag(priority, high),
    callsign_http:connect(Endpoint, deadline()),
    Priorities = [process_info(Pid, priority) || Pid <- processes() -- Before],
    ?assertEqual([high, high], [high || {priority, high} <- Priorities]).

a_busy_node_changes_its_replica_without_a_handshake() ->
    {Chain, Key} = chain([named(1)]),
    trust(Chain),
    Client0 = callsign_request:new([secure(Chain, Key), secure(Chain, Key)]),
    Request = #{target => "/", expect => any, needed_by => deadline()},
    {{ok, _}, Client1} = callsign_request:send(Client0, Request, deadline()),
    Count = 200 * erlang:system_info(schedulers_online),
    Busy = [spawn_opt(fun spin/0, [link, {priority, low}]) || _ <- lists:seq(1, Count)],
    {{ok, _}, Client2} = callsign_request:send(Client1, Request, deadline()),
    [exit(Pid, kill) || Pid <- Busy],
    receive
        {request, <<"GET /livez", _/binary>>} -> ok
    after ?WAIT_MS -> error(no_spare_connection)
    end,
    ok = file:delete(callsign_config:get(ca)),
    Moved = callsign_request:abandon(Client2),
    ?assertMatch({{ok, _}, _}, callsign_request:send(Moved, Request, deadline())).

a_spare_leaves_a_learned_endpoint_of_another_cluster() ->
    {Chain, Key} = chain([named(1)]),
    trust(Chain),
    Present = secure(Chain, Key),
    Learned = [(secure(Chain, Key))#{cluster => Cluster} || Cluster <- [<<"a">>, <<"b">>]],
    Count = 200 * erlang:system_info(schedulers_online),
    Busy = [spawn_opt(fun spin/0, [link, {priority, low}]) || _ <- lists:seq(1, Count)],
    Spare = callsign_spare:tend(none, Present, Learned),
    [exit(Pid, kill) || Pid <- Busy],
    receive
        {request, <<"GET /livez?cluster=a ", _/binary>>} -> ok
    after ?WAIT_MS -> error(no_spare_connection)
    end,
    callsign_fixture:eventually(fun() ->
        [callsign_spare:endpoint(callsign_spare:tend(Spare, Present, Learned))] =:= tl(Learned)
    end).

spin() ->
    erlang:yield(),
    spin().

named(LastByte) ->
    Names = [{iPAddress, <<127, 0, 0, LastByte>>}],
    {extensions, [#'Extension'{extnID = ?'id-ce-subjectAltName', extnValue = Names}]}.

algorithms() ->
    [{key, {namedCurve, secp256r1}}, {digest, sha256}].

chain(Options) ->
    Levels = #{root => algorithms(), intermediates => [algorithms()]},
    Made = public_key:pkix_test_data(Levels#{peer => Options ++ algorithms()}),
    #{cert := Own, key := Key, cacerts := Cas} = maps:from_list(Made),
    {[Root], [Issuer]} = lists:partition(fun public_key:pkix_is_self_signed/1, lists:usort(Cas)),
    {[Own, Issuer, Root], Key}.

self_signed(Options) ->
    #{cert := Own, key := Key} = public_key:pkix_test_root_cert("proxy", Options ++ algorithms()),
    {[Own], {'ECPrivateKey', public_key:der_encode('ECPrivateKey', Key)}}.

%% The setting lasts only for this run of the application.
trust(Certificates) ->
    Path = filename:join(os:getenv("CALLSIGN_SANDBOX"), "proxy-ca.crt"),
    Pem = public_key:pem_encode([{'Certificate', Der, not_encrypted} || Der <- Certificates]),
    ok = file:write_file(Path, Pem),
    callsign_fixture:restart(#{ca => Path}),
    application:unset_env(callsign, ca).

get_with(Trusted, Sent, Key) ->
    trust(Trusted),
    get_twice(secure(Sent, Key)).

get_twice(Endpoint) ->
    try get_once(get_once(callsign_http:connect(Endpoint, deadline()))) of
        _ -> ok
    catch
        throw:{http, Reason} -> Reason
    end.

get_once(C0) ->
    {200, _Headers, C1} = callsign_http:exchange(C0, "GET", "/", <<>>, deadline()),
    {<<"{}">>, C2} = callsign_http:read_body(C1, deadline()),
    C2.

deadline() ->
    callsign_clock:now() + ?WAIT_MS.

plain(Response, Then) ->
    Test = self(),
    listen(gen_tcp, fun(Socket) -> respond(Test, gen_tcp, Socket, Response, Then) end).

secure(Chain, Key) ->
    Test = self(),
    listen(ssl, fun(Tcp) ->
        case ssl:handshake(Tcp, [{cert, Chain}, {key, Key}, {log_level, none}], ?WAIT_MS) of
            {ok, Socket} -> respond(Test, ssl, Socket, ?OK ?SIZED, keep);
            {error, _} -> ok
        end
    end).

listen(Transport, Serve) ->
    {ok, Listener} = gen_tcp:listen(0, ?LISTEN),
    {ok, Port} = inet:port(Listener),
    spawn(fun() -> accept(Listener, Serve) end),
    #{transport => Transport, host => {127, 0, 0, 1}, port => Port, authority => "proxy"}.

accept(Listener, Serve) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} ->
            spawn(fun() -> accept(Listener, Serve) end),
            Serve(Socket);
        {error, _} ->
            ok
    end.

respond(Test, Transport, Socket, Response, Then) ->
    case Transport:recv(Socket, 0) of
        {ok, _} when Then =:= close ->
            Transport:send(Socket, Response),
            Transport:close(Socket);
        {ok, Request} ->
            Transport:send(Socket, Response),
            Test ! {request, Request},
            respond(Test, Transport, Socket, Response, Then);
        {error, _} ->
            ok
    end.
