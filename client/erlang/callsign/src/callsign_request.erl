%% @private
%% Sends a request to one replica after the other, until one decides it or the deadline passes.
%% All requests of this application are safe to retry.
%%
%% A client keeps one connection, and belongs to one process.
-module(callsign_request).

-export([new/0, send/3, read_stream/2, abandon/1, disconnections/1]).
-export_type([client/0, request/0, response/0, result/0]).

%% Limits of the silence after which the next replica is tried.
-define(PATIENCE_MS_MIN, 300).
-define(PATIENCE_MS_MAX, 5000).
-define(PAUSE_MS, 100).

-record(client, {
    %% The first one is in use.
    endpoints :: [callsign_config:endpoint(), ...],
    connection = none :: callsign_http:connection() | none,
    disconnections = 0 :: non_neg_integer(),
    patience_ms = ?PATIENCE_MS_MIN :: pos_integer()
}).

-opaque client() :: #client{}.
%% `expect' is a member that a successful response must have. `wait_ms' is how long the replica may
%% hold the request. `on_failure' is called after each failed attempt.
-type request() :: #{
    target := iodata(),
    expect := binary() | stream,
    method => string(),
    body => map(),
    wait_ms => non_neg_integer(),
    on_failure => fun((callsign:reason()) -> ok)
}.
%% `sent' is the start of the attempt that succeeded.
-type response() :: #{
    status := integer(), body := map(), revision := integer() | none, sent := callsign_clock:time()
}.
-type result() :: {ok, response()} | {error, callsign:reason()}.

-spec new() -> client().
new() ->
    #client{endpoints = callsign_config:get(endpoints)}.

-spec send(client(), request(), callsign_clock:time()) -> {result(), client()}.
send(Client, Request, Deadline) ->
    send(Client, Request, Deadline, 1, #{}).

%% Failures has the last failure of each endpoint.
send(#client{endpoints = [Endpoint | _] = All} = Client0, Request, Deadline, Number, Failures0) ->
    case attempt(Client0, Request, Deadline) of
        {{decided, Result}, Client} ->
            {Result, Client};
        {{failed, Failure}, Client1} ->
            Client = abandon(Client1),
            Failures = note(Endpoint, Failure, Failures0),
            Reason = conclude(Failure, Failures),
            notify(Request, Reason),
            Pause = pause_ms(Number rem length(All), maps:values(Failures)),
            %% Only a new connection has the present token, and one replica may not know it yet.
            IsDenied = Number > length(All) andalso element(1, Failure) =:= denied,
            case IsDenied orelse callsign_clock:left(Deadline) =< Pause of
                true ->
                    {{error, Reason}, Client};
                false ->
                    timer:sleep(Pause),
                    send(Client, Request, Deadline, Number + 1, Failures)
            end
    end.

notify(#{on_failure := Fun}, Reason) -> Fun(Reason);
notify(#{}, _Reason) -> ok.

%% A timeout says less than the failure before it.
note(Endpoint, {http, timeout}, Failures) when is_map_key(Endpoint, Failures) -> Failures;
note(Endpoint, Failure, Failures) -> Failures#{Endpoint => Failure}.

%% There is a pause after each round of all endpoints.
pause_ms(0, Failures) ->
    Demanded = lists:min([retry_after_ms(Failure) || Failure <- Failures]),
    max(Demanded, ?PAUSE_MS div 2 + rand:uniform(?PAUSE_MS));
pause_ms(_Position, _Failures) ->
    0.

retry_after_ms({gateway, 429, Seconds}) when is_integer(Seconds) -> 1000 * Seconds;
retry_after_ms(_Failure) -> 0.

%% Closes the connection, and moves on to the next replica.
-spec abandon(client()) -> client().
abandon(#client{endpoints = [First | Others]} = Client) ->
    disconnect(Client#client{endpoints = Others ++ [First]}).

%% If this count rises during a request, a copy of that request may still reach a replica.
-spec disconnections(client()) -> non_neg_integer().
disconnections(#client{disconnections = Count}) ->
    Count.

disconnect(#client{connection = none} = Client) ->
    Client;
disconnect(#client{connection = Connection, disconnections = Count} = Client) ->
    callsign_http:close(Connection),
    Client#client{connection = none, disconnections = Count + 1}.

%% Reads more of the response to a request that expects a stream.
-spec read_stream(client(), callsign_clock:time()) -> {binary(), client()} | ended.
read_stream(#client{connection = Connection0} = Client, Deadline) ->
    try callsign_http:read_part(Connection0, Deadline) of
        {done, _} -> ended;
        {Part, Connection} -> {Part, Client#client{connection = Connection}}
    catch
        throw:{http, _} -> ended
    end.

attempt(#client{connection = none, endpoints = [Endpoint | _]} = Client, Request, Deadline) ->
    Limit = min(Deadline, callsign_clock:now() + 2 * Client#client.patience_ms),
    try callsign_http:connect(Endpoint, Limit) of
        Connection -> exchange(Client#client{connection = Connection}, Request, Deadline)
    catch
        throw:Failure -> failed(Failure, Client)
    end;
attempt(Client0, Request, Deadline) ->
    case exchange(Client0, Request, Deadline) of
        %% Replicas close connections that are idle.
        {{failed, {http, closed}}, Client} -> attempt(disconnect(Client), Request, Deadline);
        Outcome -> Outcome
    end.

exchange(#client{connection = C0} = Client, #{target := Target} = Request, Deadline) ->
    Sent = callsign_clock:now(),
    Due = Sent + maps:get(wait_ms, Request, 0),
    Limit = min(Deadline, Due + Client#client.patience_ms),
    Method = maps:get(method, Request, "GET"),
    try
        {Status, Headers, C1} = callsign_http:exchange(C0, Method, Target, body(Request), Limit),
        Type = maps:get(<<"content-type">>, Headers, <<>>),
        {Body, C2} = read_object(C1, Type, Request, Limit),
        Revision = number(<<"callsign-revision">>, Headers),
        Response = #{status => Status, body => Body, revision => Revision, sent => Sent},
        Patience = patience(4 * (callsign_clock:now() - Due)),
        {judge(Response, Headers, Request), Client#client{connection = C2, patience_ms = Patience}}
    catch
        throw:Failure -> failed(Failure, Client)
    end.

failed({http, timeout} = Failure, #client{patience_ms = Patience} = Client) ->
    {{failed, Failure}, Client#client{patience_ms = patience(Patience * 3 div 2)}};
failed(Failure, Client) ->
    {{failed, Failure}, Client}.

patience(Ms) ->
    min(max(Ms, ?PATIENCE_MS_MIN), ?PATIENCE_MS_MAX).

body(#{body := Object}) -> callsign_codec:to_json(Object);
body(#{}) -> <<>>.

read_object(C, <<"text/event-stream", _/binary>>, #{expect := stream}, _Deadline) ->
    {#{stream => true}, C};
read_object(C0, _Type, _Request, Deadline) ->
    {Text, C1} = callsign_http:read_body(C0, Deadline),
    try
        {#{} = callsign_codec:from_json(Text), C1}
    catch
        _:_ -> {#{}, C1}
    end.

number(Header, Headers) ->
    try
        binary_to_integer(maps:get(Header, Headers))
    catch
        error:_ -> none
    end.

%% Only a response that comes from callsign decides a request. A gateway's 404 does not.
judge(#{status := Status, body := Body, revision := Revision} = Response, Headers, Request) ->
    #{expect := Expected} = Request,
    case Body of
        #{Expected := _} when Status =:= 200 ->
            {decided, {ok, Response}};
        #{} when Status =:= 304, Expected =:= <<"entries">>, Revision =/= none ->
            {decided, {ok, Response}};
        #{<<"type">> := <<"urn:callsign:problem:", Code/binary>>} ->
            judge_problem(Status, {refused, Code, maps:get(<<"detail">>, Body, <<>>)});
        #{} ->
            {failed, {gateway, Status, number(<<"retry-after">>, Headers)}}
    end.

judge_problem(Status, Refusal) when Status =:= 401; Status =:= 403 -> {failed, {denied, Refusal}};
judge_problem(Status, Refusal) when Status =:= 503; Status =:= 504 -> {failed, Refusal};
judge_problem(Status, Refusal) when Status =:= 408; Status =:= 429 -> {failed, Refusal};
%% A replica of 0.3.0 or older lacks routes and parameters.
judge_problem(_Status, {_, <<"route_not_found">>, _} = Refusal) -> {failed, Refusal};
judge_problem(_Status, {_, <<"bad_query">>, _} = Refusal) -> {failed, Refusal};
judge_problem(_Status, Refusal) -> {decided, {error, Refusal}}.

conclude({denied, Refusal}, _Failures) ->
    Refusal;
conclude(_Last, Failures) ->
    Causes = [[At, ": ", cause(Why)] || {#{authority := At}, Why} <- maps:to_list(Failures)],
    {unavailable, unicode:characters_to_binary(lists:join("; ", Causes))}.

cause({denied, Refusal}) -> cause(Refusal);
cause({refused, Code, Detail}) -> [Code, " (", Detail, ")"];
cause({gateway, Status, _}) -> ["status ", integer_to_list(Status), ", not from callsign"];
cause({bad_config, Message}) -> Message;
cause({http, timeout}) -> "no response";
cause({http, closed}) -> "the connection was closed";
cause({http, malformed}) -> "the response is not valid HTTP";
cause({http, {tls_alert, {Alert, _}}}) -> [atom_to_list(Alert), " in TLS: check the certificates"];
cause({http, Posix}) when is_atom(Posix) -> inet:format_error(Posix);
%% Such an error may contain the private key.
cause({http, _Other}) -> "TLS cannot use the certificate or its key".
