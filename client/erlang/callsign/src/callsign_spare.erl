%% @private
%% A second TLS connection for the lease of a busy node, to another replica if there is one.
%%
%% ssl sets a connection up in about ten steps of processes with normal priority. On a busy node,
%% that can take longer than the lease, so it must be done before the present replica fails.
%% After a sudden overload in which processes wait a second to run, the node cannot open a spare.
%% The failure of its replica can then cost its names.
-module(callsign_spare).

-export([tend/3, take/2, close/1, endpoint/1]).
-export_type([spare/0]).

%% A node is busy if this many processes wait for one of its schedulers.
-define(BUSY_QUEUE, 25).
%% The connection stays for this time after the node was busy.
-define(KEEP_MS, 60000).
%% Requests at this interval keep the connection open, and show whether it works.
-define(PROBE_MS, 2000).
-define(TIMEOUT_MS, 10000).

-record(spare, {
    connection :: callsign_connection:connection(),
    probe_at :: callsign_clock:time(),
    close_at :: callsign_clock:time()
}).

-opaque spare() :: #spare{}.
-type endpoint() :: callsign_config:endpoint().

%% Opens, probes, replaces or closes the connection, without waiting. Call it after each heartbeat.
-spec tend(spare() | none, Present :: endpoint(), Others :: [endpoint()]) -> spare() | none.
tend(Spare, Present, []) ->
    tend(Spare, [Present]);
tend(Spare, _Present, Others) ->
    tend(Spare, Others).

tend(none, Endpoints) ->
    case lists:all(fun has_tls/1, Endpoints) andalso is_busy() of
        true -> open(hd(Endpoints), callsign_clock:now() + ?KEEP_MS);
        false -> none
    end;
tend(Spare0, Endpoints) ->
    Spare = extend(Spare0),
    #spare{connection = Connection, probe_at = ProbeAt, close_at = CloseAt} = Spare,
    IsOpen = callsign_connection:is_open(Connection),
    IsUseful = IsOpen andalso lists:member(endpoint(Spare), Endpoints),
    Now = callsign_clock:now(),
    if
        Now >= CloseAt ->
            callsign_connection:close(Connection),
            none;
        Now < ProbeAt ->
            Spare;
        IsUseful ->
            probe(Spare);
        true ->
            callsign_connection:close(Connection),
            open(successor(endpoint(Spare), Endpoints), CloseAt)
    end.

%% Each endpoint gets its turn, however the caller orders them.
successor(Failed, Endpoints) ->
    case [Endpoint || Endpoint <- Endpoints, Endpoint > Failed] of
        [] -> lists:min(Endpoints);
        Later -> lists:min(Later)
    end.

%% After a success, the connection belongs to the caller.
-spec take(spare() | none, endpoint()) -> {ok, callsign_connection:connection()} | none.
take(none, _Endpoint) ->
    none;
take(#spare{connection = Connection} = Spare, Endpoint) ->
    case endpoint(Spare) of
        Endpoint -> {ok, Connection};
        _ -> none
    end.

-spec close(spare() | none) -> true.
close(none) -> true;
close(#spare{connection = Connection}) -> callsign_connection:close(Connection).

-spec endpoint(spare()) -> endpoint().
endpoint(#spare{connection = Connection}) ->
    callsign_connection:endpoint(Connection).

has_tls(#{transport := Transport}) ->
    Transport =:= ssl.

is_busy() ->
    lists:max(statistics(run_queue_lengths)) >= ?BUSY_QUEUE.

extend(Spare) ->
    case is_busy() of
        true -> Spare#spare{close_at = callsign_clock:now() + ?KEEP_MS};
        false -> Spare
    end.

open(Endpoint, CloseAt) ->
    Now = callsign_clock:now(),
    Connection = callsign_connection:open(Endpoint, Now + ?TIMEOUT_MS),
    probe(#spare{connection = Connection, probe_at = Now, close_at = CloseAt}).

%% A failure ends the process of the connection.
probe(#spare{connection = Connection} = Spare) ->
    Monitor = callsign_connection:run(Connection, fun ask_liveness/1, infinity),
    callsign_connection:forget(Monitor),
    Spare#spare{probe_at = callsign_clock:now() + ?PROBE_MS}.

ask_liveness(Http0) ->
    Deadline = callsign_clock:now() + ?TIMEOUT_MS,
    {_Status, _Headers, Http} = callsign_http:exchange(Http0, "GET", "/livez", <<>>, Deadline),
    callsign_http:read_body(Http, Deadline).
