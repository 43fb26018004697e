%% @private
%% One HTTP/1.1 connection, on OTP's parser. Failures are thrown as {http, Reason}; the caller then
%% exits, which closes the connection. Decision 0117 says why this is not httpc.
%%
%% A learned endpoint must confirm its cluster in each response, or {foreign, Status} is thrown.
-module(callsign_http).

-export([connect/2, allow_wait/2, demote/1, exchange/5, exchange/6, read_part/2, read_body/2]).
-export([connect/3, require_cluster/2]).
-export_type([connection/0]).

-define(BODY_BYTES_MAX, (8 bsl 20)).
-define(LINE_BYTES_MAX, 65536).
-define(HEADERS_MAX, 1000).
-define(INTERIM_RESPONSES_MAX, 100).
-define(HANDSHAKE_MS, 10000).
%% An address counts as silent after this time, before callsign_request begins another attempt.
-define(SILENCE_MS, 100).

-record(connection, {
    endpoint :: callsign_config:endpoint(),
    address :: inet:ip_address(),
    %% What a given endpoint must confirm. A learned one always has its own.
    cluster = none :: binary() | none,
    transport :: gen_tcp | ssl,
    socket :: term(),
    %% The headers of all requests. In a fun, so that a crash report does not show the token.
    headers :: fun(() -> iolist()),
    wait_ms = 0 :: non_neg_integer(),
    buffer = <<>> :: binary(),
    %% Whether the server accepts another request after the current response.
    is_persistent = true :: boolean(),
    %% How the rest of the current body is framed: by a number of bytes, or otherwise.
    rest = 0 :: non_neg_integer() | chunks | until_close
}).

-opaque connection() :: #connection{}.
-type time() :: callsign_clock:time().

%% The last address of the host is tried before `Soon', and gets the full time for its handshake.
-spec connect(callsign_config:endpoint(), time()) -> connection().
connect(Endpoint, Soon) ->
    connect(Endpoint, any, Soon).

-spec connect(callsign_config:endpoint(), inet:ip_address() | any, time()) -> connection().
connect(#{transport := Transport, authority := Authority} = Endpoint, Wanted, Soon) ->
    Headers = ["Host: ", Authority, "\r\nCallsign-Ping: 1\r\n" | callsign_credentials:headers()],
    {Address, Socket} = connect_any(addresses(Endpoint, Wanted), Endpoint, Soon),
    #connection{
        endpoint = Endpoint,
        address = Address,
        transport = Transport,
        socket = Socket,
        headers = fun() -> Headers end
    }.

addresses(Endpoint, any) -> value(callsign_addresses:find(Endpoint));
addresses(_Endpoint, Address) -> [Address].

%% The server may hold the next request for this time.
-spec allow_wait(connection(), non_neg_integer()) -> connection().
allow_wait(C, Ms) ->
    C#connection{wait_ms = Ms}.

%% Treats a given endpoint like a learned one of this cluster.
-spec require_cluster(connection(), binary() | none) -> connection().
require_cluster(C, Cluster) ->
    C#connection{cluster = Cluster}.

%% New connections try the address of this one last.
-spec demote(connection()) -> ok.
demote(#connection{endpoint = Endpoint, address = Address}) ->
    callsign_addresses:demote(Endpoint, Address).

connect_any([Address | Others], #{transport := Transport, port := Port} = Endpoint, Soon) ->
    %% With this linger, closing never waits for a replica that does not read.
    Common = [binary, {active, false}, {nodelay, true}, {buffer, 65536}, {linger, {true, 0}}],
    Options = Common ++ [{send_timeout, 1000} | tls_options(Endpoint)],
    Timeout =
        case Others of
            [] -> ?HANDSHAKE_MS;
            _ -> callsign_clock:left(Soon) div 2
        end,
    case Transport:connect(Address, Port, Options, Timeout) of
        {ok, Socket} ->
            {Address, Socket};
        {error, Reason} when Others =:= [] ->
            callsign_addresses:demote(Endpoint, Address),
            throw({http, Reason});
        {error, Reason} ->
            callsign_addresses:demote(Endpoint, Address),
            try
                connect_any(Others, Endpoint, Soon)
            catch
                throw:{http, _} -> throw({http, Reason})
            end
    end.

tls_options(#{transport := gen_tcp}) ->
    [];
tls_options(#{host := Address}) when is_tuple(Address) ->
    priority_options() ++ callsign_credentials:tls_options({ip, Address});
tls_options(#{host := Host}) ->
    Credentials = callsign_credentials:tls_options({dns_id, Host}),
    [{server_name_indication, Host} | priority_options() ++ Credentials].

%% Each request passes through two processes of ssl, which must not wait longer than the caller.
priority_options() ->
    Priority = process_info(self(), priority),
    [{receiver_spawn_opts, [Priority]}, {sender_spawn_opts, [Priority]}].

%% Sends a request, and reads the head of the response. Its headers are in lower case, except the
%% value of Callsign-Members.
-spec exchange(connection(), string(), iodata(), iodata(), time()) ->
    {Status :: integer(), Headers :: #{binary() => binary()}, connection()}.
exchange(Used, Method, Target, Body, Deadline) ->
    exchange(Used, Method, Target, [], Body, Deadline).

%% `Lines' are further headers, with their line ends.
-spec exchange(connection(), string(), iodata(), iodata(), iodata(), time()) ->
    {Status :: integer(), Headers :: #{binary() => binary()}, connection()}.
exchange(Used, Method, Target, Lines, Body, Deadline) ->
    C0 = reuse(Used, Deadline),
    #connection{endpoint = Endpoint, transport = Transport, socket = Socket, headers = Common} = C0,
    Cluster = maps:get(cluster, Endpoint, Used#connection.cluster),
    Uri = name_cluster(Cluster, Target),
    Length = ["Content-Length: ", integer_to_binary(iolist_size(Body)), "\r\n"],
    Request = [Method, " ", Uri, " HTTP/1.1\r\n", Common(), Lines, Length, "\r\n", Body],
    ok = value(Transport:send(Socket, Request)),
    C1 = await_response(C0, Used#connection.wait_ms, Deadline),
    Head = read_head(C1, ?INTERIM_RESPONSES_MAX, Deadline),
    check_cluster(Cluster, Head),
    Head.

name_cluster(none, Target) ->
    Target;
name_cluster(Cluster, Target) ->
    case binary:match(iolist_to_binary(Target), <<"?">>) of
        nomatch -> [Target, "?cluster=", Cluster];
        _ -> [Target, "&cluster=", Cluster]
    end.

check_cluster(none, _Head) ->
    ok;
check_cluster(Cluster, {_Status, #{<<"callsign-cluster">> := Cluster}, _C}) ->
    ok;
check_cluster(_Cluster, {Status, _Headers, C}) ->
    demote(C),
    throw({foreign, Status}).

%% A silent address is demoted while the request waits. If it was only slow, it is first again.
await_response(#connection{endpoint = Endpoint, address = Address} = C0, WaitMs, Deadline) ->
    try
        fill(C0, min(callsign_clock:now() + WaitMs + ?SILENCE_MS, Deadline))
    catch
        throw:{http, timeout} ->
            C1 = fill(C0, Deadline),
            callsign_addresses:promote(Endpoint, Address),
            C1
    end.

%% Bytes that have followed the last response must not be taken for the next one.
reuse(#connection{is_persistent = true, rest = 0, buffer = <<>>} = C, _Deadline) ->
    C;
reuse(#connection{endpoint = Endpoint, transport = Transport, socket = Socket}, Deadline) ->
    _ = Transport:close(Socket),
    connect(Endpoint, Deadline).

read_head(_C, 0, _Deadline) ->
    throw({http, malformed});
read_head(C0, Tries, Deadline) ->
    case read_packet(C0, http_bin, Deadline) of
        {{http_response, _Version, Status, _Phrase}, C1} when Status < 200 ->
            {_Interim, C2} = read_headers(C1, [], Deadline),
            read_head(C2, Tries - 1, Deadline);
        {{http_response, Version, Status, _Phrase}, C1} ->
            {Headers, C2} = read_headers(C1, [], Deadline),
            IsPersistent = is_persistent(Version, items(<<"connection">>, Headers)),
            C3 = C2#connection{rest = framing(Status, Headers), is_persistent = IsPersistent},
            {Status, maps:from_list(Headers), C3};
        {{http_error, Line}, C1} when Line =:= <<"\r\n">>; Line =:= <<"\n">> ->
            read_head(C1, Tries - 1, Deadline);
        _ ->
            throw({http, malformed})
    end.

read_headers(C0, Headers, Deadline) ->
    case read_packet(C0, httph_bin, Deadline) of
        {{http_header, _, _, Name, Value}, C1} when length(Headers) < ?HEADERS_MAX ->
            read_headers(C1, [header(normalize(Name), Value) | Headers], Deadline);
        {http_eoh, C1} ->
            {lists:reverse(Headers), C1};
        _ ->
            throw({http, malformed})
    end.

header(<<"callsign-members">> = Name, Json) -> {Name, Json};
header(Name, Value) -> {Name, normalize(Value)}.

%% Neither case nor white space matters in the other headers that this application reads.
normalize(Text) ->
    <<<<(lower_case(Byte))>> || <<Byte>> <= Text, Byte > $\s>>.

lower_case(Byte) when Byte >= $A, Byte =< $Z -> Byte - $A + $a;
lower_case(Byte) -> Byte.

%% A header may be a list, and may be repeated.
items(Name, Headers) ->
    Values = proplists:get_all_values(Name, Headers),
    [Item || Value <- Values, Item <- binary:split(Value, <<",">>, [global, trim_all])].

is_persistent({1, 0}, Options) -> lists:member(<<"keep-alive">>, Options);
is_persistent(_Version, Options) -> not lists:member(<<"close">>, Options).

framing(Status, _Headers) when Status =:= 204; Status =:= 304 ->
    0;
framing(_Status, Headers) ->
    IsChunked = lists:member(<<"chunked">>, items(<<"transfer-encoding">>, Headers)),
    case lists:usort(items(<<"content-length">>, Headers)) of
        _ when IsChunked -> chunks;
        [] -> until_close;
        [Digits] -> parse_size(Digits, 10);
        _ -> throw({http, malformed})
    end.

-spec read_body(connection(), time()) -> {binary(), connection()}.
read_body(C, Deadline) ->
    read_body(C, <<>>, Deadline).

read_body(_C, Body, _Deadline) when byte_size(Body) > ?BODY_BYTES_MAX ->
    throw({http, malformed});
read_body(C0, Body, Deadline) ->
    case read_part(C0, Deadline) of
        {done, C1} -> {Body, C1};
        {Part, C1} -> read_body(C1, <<Body/binary, Part/binary>>, Deadline)
    end.

%% Reads the next part of a body.
-spec read_part(connection(), time()) -> {binary() | done, connection()}.
read_part(#connection{rest = 0} = C, _Deadline) ->
    {done, C};
read_part(#connection{rest = chunks} = C0, Deadline) ->
    {Line, C1} = read_packet(C0, line, Deadline),
    [Digits | _] = binary:split(Line, [<<";">>, <<" ">>, <<"\t">>, <<"\r">>, <<"\n">>]),
    case parse_size(Digits, 16) of
        0 ->
            {_Trailers, C2} = read_headers(C1, [], Deadline),
            {done, C2#connection{rest = 0}};
        Size ->
            {Part, C2} = read_bytes(C1, Size, Deadline),
            {_LineEnd, C3} = read_packet(C2, line, Deadline),
            {Part, C3}
    end;
read_part(#connection{rest = until_close, buffer = Buffer} = C, Deadline) ->
    try
        read_bytes(C, max(1, byte_size(Buffer)), Deadline)
    catch
        throw:{http, closed} -> {done, C}
    end;
read_part(#connection{rest = Size} = C, Deadline) ->
    read_bytes(C#connection{rest = 0}, Size, Deadline).

read_bytes(#connection{buffer = Buffer} = C, Size, Deadline) ->
    case Buffer of
        <<Bytes:Size/binary, Rest/binary>> -> {Bytes, C#connection{buffer = Rest}};
        _ -> read_bytes(fill(C, Deadline), Size, Deadline)
    end.

read_packet(#connection{buffer = Buffer} = C, Type, Deadline) ->
    case erlang:decode_packet(Type, Buffer, [{packet_size, ?LINE_BYTES_MAX}]) of
        {ok, Packet, Rest} -> {Packet, C#connection{buffer = Rest}};
        {more, _} -> read_packet(fill(C, Deadline), Type, Deadline);
        {error, _} -> throw({http, malformed})
    end.

fill(#connection{transport = Transport, socket = Socket, buffer = Buffer} = C, Deadline) ->
    case Transport:recv(Socket, 0, callsign_clock:left(Deadline)) of
        {ok, Bytes} ->
            C#connection{buffer = <<Buffer/binary, Bytes/binary>>};
        {error, timeout} ->
            demote(C),
            throw({http, timeout});
        {error, Reason} ->
            throw({http, Reason})
    end.

parse_size(Digits, Base) ->
    try binary_to_integer(Digits, Base) of
        Size when Size >= 0, Size =< ?BODY_BYTES_MAX -> Size;
        _ -> throw({http, malformed})
    catch
        error:badarg -> throw({http, malformed})
    end.

value(ok) -> ok;
value({ok, Value}) -> Value;
value({error, Reason}) -> throw({http, Reason}).
