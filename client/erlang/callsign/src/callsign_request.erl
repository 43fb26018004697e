%% @private
%% Sends a request to one replica after the other, until one decides it or the deadline passes.
%% All requests of this application are safe to retry, or have an idempotency key.
%%
%% An attempt that is silent continues, and the next one begins on a new connection, also to the
%% same endpoint. A client belongs to one process.
%%
%% The homes of callsign_route take turns in this way. After the first failure or silence, its
%% reserves are tried concurrently with them, and change nothing about the times of those turns.
-module(callsign_request).

-export([new/0, new/1, shuffled/0, refresh/1, send/3, start/2, finish/3, cancel/1, read_stream/2]).
-export([endpoint/1, prefer/2, abandon/1, leave/2, disconnect/1, unanswered/1, back_off/2]).
-export([too_old/0]).
-export_type([client/0, request/0, response/0, result/0, pending/0]).

%% Limits of the silence after which the next attempt begins.
-define(PATIENCE_MS_MIN, 250).
-define(PATIENCE_MS_MAX, 5000).
%% No silence takes more than this part of the time until `needed_by'.
-define(URGENT_PARTS, 6).
%% After each round of failures. It doubles.
-define(PAUSE_MS_MIN, 50).
-define(PAUSE_MS_MAX, 200).
%% How late the response to start/2 may be, in addition to the patience.
-define(OVERDUE_MS, 1500).
-define(TYPE, <<"content-type">>).
-define(TOO_OLD, <<"all replicas need release 0.12.0 or later">>).
-define(ENV_ADVICE, "choose one with the setting env_id of the application callsign").

-record(client, {
    route :: callsign_route:route(),
    %% What the route was made from. `fixed' does not follow the members.
    members = fixed :: {callsign_members:generation(), callsign_roster:roster()} | fixed,
    %% When a turn has last failed, unless a request was decided since.
    failed_at = none :: callsign_clock:time() | none,
    %% Until then, the next request tries only the reserves: see leave/2.
    turn_at = none :: callsign_clock:time() | none,
    %% The first one was used last. There are more only after start/2, prefer/2 or a failure.
    idle = [] :: [connection()],
    spare = none :: callsign_spare:spare() | none,
    unanswered = 0 :: non_neg_integer(),
    patience_ms = ?PATIENCE_MS_MIN :: pos_integer()
}).

-record(attempt, {
    %% The number of the turn. It is 0 if the request begins at an endpoint that is no home.
    number :: non_neg_integer() | reserve,
    began = callsign_clock:now() :: callsign_clock:time(),
    connection :: connection(),
    is_reused :: boolean()
}).

-record(call, {
    request :: request(),
    deadline :: callsign_clock:time(),
    running = #{} :: #{reference() => #attempt{}},
    attempts = 0 :: non_neg_integer(),
    %% A failed attempt may have had an effect.
    is_lost = false :: boolean(),
    next_at :: callsign_clock:time(),
    reserves = callsign_reserves:new() :: callsign_reserves:plan(),
    %% The endpoint of the last turn, until that has failed or is late.
    awaited = none :: callsign_config:endpoint() | none,
    pause_ms = ?PAUSE_MS_MIN :: pos_integer(),
    %% The last failure of each endpoint.
    failures = #{} :: #{callsign_config:endpoint() => tuple()},
    reason = {unavailable, <<"no time was left for a request">>} :: callsign:reason()
}).

-type connection() :: callsign_connection:connection().
-opaque client() :: #client{}.
-type pending() :: {Monitor :: reference(), connection()}.
%% `expect' is a member that a successful response must have; with `any', a refusal is returned as a
%% response too, whatever its status. `wait_ms' is how long the replica may hold the request of
%% start/2. `on_failure' is called after each failed or late attempt. While attempts are silent, the
%% request continues beyond its deadline until `needed_by', and they follow sooner as that nears.
%% A client with such requests also keeps a callsign_spare.
%% `patience_ms_max' limits the silence after which the next attempt begins.
%% `pause_ms' replaces the pause after each round of failures. A request with an
%% `idempotency_key' fails with `unknown' if it may have had an effect. The refusal
%% `sequence_too_low' is returned as a response.
%% A request with an `era' fails when the node moves to another cluster. Others continue there.
-type request() :: #{
    target := iodata(),
    expect := binary() | stream | bytes | any,
    method => string(),
    headers => iodata(),
    idempotency_key => binary(),
    era => callsign_roster:era(),
    body => map() | binary(),
    wait_ms => non_neg_integer(),
    patience_ms_max => pos_integer(),
    pause_ms => pos_integer(),
    needed_by => callsign_clock:time(),
    on_failure => fun((callsign:reason()) -> ok)
}.
%% `sent' is the start of the attempt that succeeded, after its handshake.
-type response() :: #{
    status := integer(), body := map(), revision := integer() | none, sent := callsign_clock:time()
}.
-type result() :: {ok, response()} | {error, callsign:reason()}.

-spec new() -> client().
new() ->
    follow_members(new(callsign_config:get(endpoints))).

%% This client keeps to these endpoints.
-spec new([callsign_config:endpoint(), ...]) -> client().
new(Endpoints) ->
    #client{route = callsign_route:new(Endpoints)}.

%% As new/0, with the given endpoints in a random order.
-spec shuffled() -> client().
shuffled() ->
    follow_members(new(callsign_route:shuffle(callsign_config:get(endpoints)))).

follow_members(Client) ->
    case callsign_config:get(fixed_endpoints) of
        true -> Client;
        false -> load_members(Client)
    end.

%% Follows a change of the members, and closes idle connections to endpoints that were dropped.
%% Each request does this too.
-spec refresh(client()) -> client().
refresh(#client{members = fixed} = Client) ->
    Client;
refresh(#client{members = {Generation, _}, route = Route} = Client) ->
    IsOnRoute = callsign_route:has(endpoint(Client), Route),
    case callsign_members:generation() of
        none -> Client;
        Generation when IsOnRoute -> Client;
        _ -> load_members(Client)
    end.

load_members(Client0) ->
    Generation = callsign_members:generation(),
    Roster = callsign_members:roster(),
    #client{idle = Idle} = Client = disconnect_if_moved(Roster, Client0),
    Route = callsign_route:update(Roster, Client#client.route),
    IsKept = fun(One) -> callsign_route:has(callsign_connection:endpoint(One), Route) end,
    {Kept, Dropped} = lists:partition(IsKept, Idle),
    lists:foreach(fun callsign_connection:close/1, Dropped),
    Client#client{route = Route, members = {Generation, Roster}, idle = Kept}.

disconnect_if_moved(_Roster, #client{members = fixed} = Client) ->
    Client;
disconnect_if_moved(Roster, #client{members = {_, Former}, spare = Spare} = Client) ->
    case callsign_roster:era(Roster) =:= callsign_roster:era(Former) of
        true ->
            Client;
        false ->
            callsign_spare:close(Spare),
            disconnect(Client#client{spare = none})
    end.

-spec send(client(), request(), callsign_clock:time()) -> {result(), client()}.
send(#client{turn_at = Time, route = Route} = Client, Request, Deadline) when Time =/= none ->
    Reserves = callsign_route:reserves(Route),
    Plan = callsign_reserves:enlist(Reserves, callsign_clock:now(), callsign_reserves:new()),
    Call = #call{request = Request, deadline = Deadline, next_at = Time, reserves = Plan},
    proceed(Client#client{turn_at = none}, Call);
send(Client, Request, Deadline) ->
    proceed(Client, #call{request = Request, deadline = Deadline, next_at = callsign_clock:now()}).

proceed(Client, #call{running = Running} = Call) ->
    {NextAt, Next} = next_attempt(Call),
    Now = callsign_clock:now(),
    IsWaiting = map_size(Running) > 0,
    End =
        case IsWaiting of
            true -> last_moment(Call);
            false -> Call#call.deadline
        end,
    IsOutdated = is_outdated(Call#call.request),
    if
        IsOutdated -> give_up_after_move(Client, Call);
        Now >= End -> give_up(Client, Call);
        NextAt >= End, not IsWaiting -> give_up(Client, Call);
        Now >= NextAt, Next =:= turn -> take_turn(Client, Call);
        Now >= NextAt -> try_reserve(Next, Client, Call);
        true -> await(Client, Call, min(NextAt, End))
    end.

is_outdated(#{era := Era}) -> Era =/= callsign_members:era();
is_outdated(#{}) -> false.

%% An attempt that is still connecting will send nothing.
give_up_after_move(Client0, #call{running = Running} = Call0) ->
    IsUnsent = fun(_, #attempt{connection = One}) -> callsign_connection:is_connecting(One) end,
    Unsent = maps:filter(IsUnsent, Running),
    Client = cancel_all(Unsent, Client0),
    Call = Call0#call{running = maps:without(maps:keys(Unsent), Running), awaited = none},
    give_up(Client, note_failure(endpoint(Client), {moved, unsent}, Call)).

next_attempt(#call{next_at = TurnAt, reserves = Plan}) ->
    case callsign_reserves:next(Plan) of
        {Due, Reserve} when Due < TurnAt -> {Due, Reserve};
        _ -> {TurnAt, turn}
    end.

last_moment(#call{request = Request, deadline = Deadline}) ->
    max(Deadline, maps:get(needed_by, Request, Deadline)).

take_turn(Client0, Call0) ->
    {Client1, Call1} = note_silence(Client0, Call0),
    Client2 = refresh(Client1),
    Endpoint = endpoint(Client2),
    Number = turn_number(Client2, Call1),
    {Attempt, Client, Call2} = attempt(Endpoint, Number, Client2, Call1),
    NextAt = callsign_clock:now() + silence_ms(Attempt, Client#client.patience_ms, Call2),
    Call = Call2#call{attempts = Number, next_at = NextAt, awaited = Endpoint},
    proceed(Client, enlist_reserves(Client, Call)).

turn_number(#client{route = Route} = Client, #call{attempts = Last}) ->
    case lists:member(endpoint(Client), callsign_route:homes(Route)) of
        false when Last =:= 0 -> 0;
        _ -> Last + 1
    end.

try_reserve(Reserve, Client0, Call0) ->
    {_Attempt, Client, Call} = attempt(Reserve, reserve, Client0, Call0),
    proceed(Client, Call).

attempt(Endpoint, Number, Client0, #call{request = Request, running = Running} = Call0) ->
    {Connection, IsReused, Client} = take_connection(Endpoint, Client0),
    Attempt = #attempt{number = Number, connection = Connection, is_reused = IsReused},
    Job = job(Endpoint, Request, ?PATIENCE_MS_MAX, Client),
    Monitor = callsign_connection:run(Connection, Job, last_moment(Call0)),
    Call = Call0#call{running = Running#{Monitor => Attempt}},
    case is_to_reserve(Attempt, Client) of
        true -> {Attempt, Client, await_reserve(Attempt, Client, Call)};
        false -> {Attempt, Client, Call}
    end.

is_to_reserve(#attempt{connection = Connection}, #client{route = Route}) ->
    lists:member(callsign_connection:endpoint(Connection), callsign_route:reserves(Route)).

%% Must follow each refresh/1. A home that has not failed in this request gets a head start.
enlist_reserves(#client{failed_at = none, route = Route}, #call{reserves = Plan} = Call) ->
    Call#call{reserves = callsign_reserves:keep(callsign_route:reserves(Route), Plan)};
enlist_reserves(#client{route = Route}, #call{failures = Failures, reserves = Plan} = Call) ->
    Ms =
        case [Home || Home <- callsign_route:homes(Route), not is_map_key(Home, Failures)] of
            [] -> 0;
            _ -> min(?PATIENCE_MS_MIN, callsign_clock:left(Call#call.deadline) div 4)
        end,
    Reserves = callsign_route:reserves(Route),
    Call#call{reserves = callsign_reserves:enlist(Reserves, callsign_clock:now() + Ms, Plan)}.

await_reserve(#attempt{connection = Connection} = Attempt, Client, #call{reserves = Plan} = Call) ->
    Reserve = callsign_connection:endpoint(Connection),
    Doublings = callsign_reserves:attempts(Reserve, Plan) + 1,
    Patience = patience(Client#client.patience_ms bsl Doublings),
    Due = callsign_clock:now() + silence_ms(Attempt, Patience, Call),
    Call#call{reserves = callsign_reserves:note_attempt(Reserve, Due, Plan)}.

pause_reserve(Endpoint, #call{request = Request, reserves = Plan} = Call) ->
    Ms = min(?PAUSE_MS_MIN bsl callsign_reserves:attempts(Endpoint, Plan), ?PAUSE_MS_MAX),
    Due = callsign_clock:now() + callsign_clock:jitter(maps:get(pause_ms, Request, Ms)),
    Call#call{reserves = callsign_reserves:note_failure(Endpoint, Due, Plan)}.

silence_ms(#attempt{connection = Connection, is_reused = IsReused}, Patience, Call) ->
    Longest = maps:get(patience_ms_max, Call#call.request, ?PATIENCE_MS_MAX),
    Usual = callsign_clock:jitter(min(Patience, Longest)),
    IsConnecting = callsign_connection:is_connecting(Connection),
    Ms =
        case callsign_connection:endpoint(Connection) of
            %% The handshake has outlasted a request, and must not use up this one too.
            _ when IsConnecting, IsReused ->
                min(Usual, callsign_clock:left(Call#call.deadline) div 2);
            #{transport := ssl} when IsConnecting ->
                2 * Usual;
            _ ->
                Usual
        end,
    case Call#call.request of
        #{needed_by := Time} -> min(Ms, patience(callsign_clock:left(Time) div ?URGENT_PARTS));
        #{} -> Ms
    end.

note_silence(Client, #call{awaited = none} = Call) ->
    {Client, Call};
note_silence(#client{patience_ms = Patience} = Client, #call{awaited = Endpoint} = Call) ->
    Moved = end_turn(Client#client{patience_ms = patience(2 * Patience)}),
    {Moved, note_failure(Endpoint, {http, timeout}, Call#call{awaited = none})}.

end_turn(Client) ->
    abandon(Client#client{failed_at = callsign_clock:now()}).

note_failure(Endpoint, Failure, Call) ->
    Failures = note(Endpoint, Failure, Call#call.failures),
    Reason = conclude(Failure, Failures),
    notify(Call#call.request, Reason),
    Call#call{failures = Failures, reason = Reason}.

await(Client, #call{running = Running} = Call, Until) ->
    receive
        Message when is_map_key(element(2, Message), Running) ->
            {Attempt, Others} = maps:take(element(2, Message), Running),
            on_outcome(outcome(Message), Attempt, Client, Call#call{running = Others})
    after callsign_clock:left(Until) ->
        proceed(Client, Call)
    end.

outcome(Message) ->
    case callsign_connection:result(Message) of
        {ok, {Result, Ms}} -> {decided, Result, Ms};
        {failed, Failure} -> {failed, Failure}
    end.

on_outcome({decided, Result, Ms}, #attempt{connection = Connection}, Client0, Call) ->
    Client1 = cancel_all(Call#call.running, Client0#client{patience_ms = patience(4 * Ms)}),
    Client2 = prefer(callsign_connection:endpoint(Connection), Client1#client{failed_at = none}),
    {Result, tend_spare(Call#call.request, keep(Connection, Client2))};
on_outcome({failed, Failure}, Attempt, #client{unanswered = Count} = Client, Call) ->
    IsLost = Call#call.is_lost orelse may_have_effect(Failure, Attempt),
    Counted = Client#client{unanswered = Count + 1},
    Paused = pause_reserve(callsign_connection:endpoint(Attempt#attempt.connection), Call),
    on_failure(Failure, Attempt, Counted, Paused#call{is_lost = IsLost}).

may_have_effect({moved, Stage}, _Attempt) -> Stage =:= sent;
may_have_effect({denied, _}, _Attempt) -> false;
may_have_effect({foreign, Status}, _Attempt) -> Status < 400 orelse Status > 499;
may_have_effect({refused, Code, _}, _Attempt) -> Code =:= <<"outcome_unknown">>;
may_have_effect(_Failure, #attempt{connection = C}) -> not callsign_connection:is_connecting(C).

on_failure(Failure, #attempt{number = reserve, connection = Connection}, Client, Call0) ->
    Reserve = callsign_connection:endpoint(Connection),
    Call = note_failure(Reserve, Failure, Call0),
    case {Failure, Call0#call.failures} of
        {{denied, _}, #{Reserve := {denied, _}}} -> give_up(Client, Call#call{awaited = none});
        _ -> proceed(Client, enlist_reserves(Client, Call))
    end;
on_failure(Failure, #attempt{number = Number} = Attempt, Client, Call) when
    Number < Call#call.attempts
->
    Endpoint = callsign_connection:endpoint(Attempt#attempt.connection),
    proceed(Client, note_failure(Endpoint, Failure, Call));
%% Replicas close connections that are idle.
on_failure({http, closed}, #attempt{number = Number, is_reused = true}, Client, Call) ->
    take_turn(disconnect(Client), Call#call{attempts = max(0, Number - 1), awaited = none});
on_failure(Failure, #attempt{number = Number}, #client{route = Route} = Client0, Call0) ->
    Homes = callsign_route:homes(Route),
    Call1 = note_failure(endpoint(Client0), Failure, Call0#call{awaited = none}),
    Call =
        case Number > 0 andalso Number rem length(Homes) =:= 0 of
            true -> pause([endpoint(Client0) | Homes], Call1);
            false -> Call1#call{next_at = callsign_clock:now()}
        end,
    case Failure of
        %% Only a new connection has the present token, and one replica may not know it yet.
        {denied, _} when Number > length(Homes) ->
            give_up(abandon(Client0), Call);
        {denied, _} ->
            proceed(abandon(Client0#client{failed_at = none}), Call);
        _ ->
            Client = refresh(end_turn(Client0)),
            proceed(Client, enlist_reserves(Client, Call))
    end.

%% The endpoint of the spare connection is the next one to be tried.
tend_spare(#{needed_by := _}, #client{route = Route} = Client) ->
    Present = endpoint(Client),
    case callsign_spare:tend(Client#client.spare, Present, callsign_route:alternatives(Route)) of
        none ->
            Client#client{spare = none};
        Spare ->
            Next = callsign_spare:endpoint(Spare),
            prefer(Present, prefer(Next, Client#client{spare = Spare}))
    end;
tend_spare(#{}, Client) ->
    Client.

give_up(Client0, Call0) ->
    {Client1, Call1} = note_silence(Client0, Call0),
    {Handshakes, Call} = take_reserve_handshakes(Client1, Call1),
    {Result, Client} = end_attempts(Client1, Call),
    {Result, Client#client{idle = Client#client.idle ++ Handshakes}}.

%% One handshake with each reserve continues, but the next request does not begin there.
take_reserve_handshakes(Client, #call{running = Running} = Call) ->
    %% From now on, a connection drops this request at the end of its handshake.
    IsOver = callsign_clock:left(last_moment(Call)) =:= 0,
    Handshakes = [
        {callsign_connection:endpoint(Connection), Monitor, Connection}
     || IsOver,
        {Monitor, #attempt{connection = Connection} = Attempt} <- oldest_first(Running),
        is_to_reserve(Attempt, Client),
        callsign_connection:is_connecting(Connection)
    ],
    {_, Monitors, All} = lists:unzip3(Handshakes),
    {_, _, Kept} = lists:unzip3(lists:ukeysort(1, Handshakes)),
    lists:foreach(fun callsign_connection:forget/1, Monitors),
    lists:foreach(fun callsign_connection:close/1, All -- Kept),
    {Kept, Call#call{running = maps:without(Monitors, Running)}}.

oldest_first(Running) ->
    IsOlder = fun({_, A}, {_, B}) -> A#attempt.began =< B#attempt.began end,
    lists:sort(IsOlder, maps:to_list(Running)).

%% The oldest handshake continues, for the next request.
end_attempts(Client0, #call{running = Running} = Call) ->
    Reason = final_reason(Call),
    Handshakes = [
        {Monitor, Connection}
     || {Monitor, #attempt{connection = Connection}} <- oldest_first(Running),
        callsign_connection:is_connecting(Connection)
    ],
    case Handshakes of
        [{Monitor, Oldest} | _] when element(1, Reason) =:= unavailable ->
            callsign_connection:forget(Monitor),
            Client1 = cancel_all(maps:remove(Monitor, Running), Client0),
            Client2 = prefer(callsign_connection:endpoint(Oldest), Client1),
            {{error, Reason}, keep(Oldest, Client2)};
        _ ->
            {{error, Reason}, cancel_all(Running, Client0)}
    end.

final_reason(#call{request = #{idempotency_key := _}, is_lost = IsLost} = Call) when
    IsLost; map_size(Call#call.running) > 0
->
    {unavailable, Causes} = conclude(none, Call#call.failures),
    {unknown, Causes};
final_reason(#call{reason = Reason}) ->
    Reason.

cancel_all(Running, #client{unanswered = Count} = Client) ->
    Cancel = fun(Monitor, #attempt{connection = Connection}) -> cancel({Monitor, Connection}) end,
    maps:foreach(Cancel, Running),
    Client#client{unanswered = Count + map_size(Running)}.

notify(#{on_failure := Fun}, Reason) -> Fun(Reason);
notify(#{}, _Reason) -> ok.

%% A timeout says less than the failure before it.
note(Endpoint, {http, timeout}, Failures) when is_map_key(Endpoint, Failures) -> Failures;
note(Endpoint, Failure, Failures) -> Failures#{Endpoint => Failure}.

pause(Endpoints, #call{pause_ms = Ms} = Call) ->
    Failures = maps:with(Endpoints, Call#call.failures),
    Demanded = lists:min([retry_after_ms(Failure) || Failure <- maps:values(Failures)]),
    Own = callsign_clock:jitter(maps:get(pause_ms, Call#call.request, Ms)),
    NextAt = callsign_clock:now() + max(Demanded, Own),
    Call#call{next_at = NextAt, pause_ms = min(2 * Ms, ?PAUSE_MS_MAX)}.

retry_after_ms({gateway, 429, Seconds}) when is_integer(Seconds) -> 1000 * Seconds;
retry_after_ms(_Failure) -> 0.

%% Begins a single attempt. The caller gets a message for finish/3, whose second element is the
%% monitor.
-spec start(client(), request()) -> {pending(), client()}.
start(#client{patience_ms = Patience} = Client0, #{wait_ms := Wait} = Request) ->
    Client1 = refresh(Client0),
    Endpoint = endpoint(Client1),
    {Connection, _IsReused, Client} = take_connection(Endpoint, Client1),
    Job = job(Endpoint, Request, Wait + Patience + ?OVERDUE_MS, Client),
    {{callsign_connection:run(Connection, Job, infinity), Connection}, Client}.

-spec finish(tuple(), pending(), client()) -> {result() | undecided, client()}.
finish(Message, {_Monitor, Connection}, Client) ->
    case outcome(Message) of
        {decided, Result, _Ms} -> {Result, keep(Connection, Client)};
        {failed, _} -> {undecided, Client}
    end.

-spec cancel(pending()) -> ok.
cancel({Monitor, Connection}) ->
    callsign_connection:close(Connection),
    callsign_connection:forget(Monitor).

%% Reads more of the response to a request that expects a stream.
-spec read_stream(client(), callsign_clock:time()) -> binary() | ended.
read_stream(#client{idle = [Connection | _]}, Deadline) ->
    Read = fun(Http) -> callsign_http:read_part(Http, Deadline) end,
    Monitor = callsign_connection:run(Connection, Read, infinity),
    receive
        Message when element(2, Message) =:= Monitor ->
            case callsign_connection:result(Message) of
                {ok, Part} when is_binary(Part) -> Part;
                _ -> ended
            end
    end.

%% After a success, it is the one that has responded.
-spec endpoint(client()) -> callsign_config:endpoint().
endpoint(#client{route = Route}) ->
    callsign_route:present(Route).

%% The next request tries this endpoint first.
-spec prefer(callsign_config:endpoint() | anywhere, client()) -> client().
prefer(anywhere, Client) ->
    Client;
prefer(Endpoint, #client{route = Route} = Client) ->
    Client#client{route = callsign_route:prefer(Endpoint, Route)}.

%% Closes the connections to the present endpoint, and moves on to the next.
-spec abandon(client()) -> client().
abandon(#client{route = Route, idle = Idle} = Client) ->
    {Here, Elsewhere} = partition(endpoint(Client), Idle),
    lists:foreach(fun callsign_connection:close/1, Here),
    Client#client{route = callsign_route:abandon(Route), idle = Elsewhere}.

%% As abandon/1, with a pause before the next turn. If that turn is at the same endpoint, the
%% reserves are tried during the pause: a draining replica would accept the client again.
-spec leave(client(), non_neg_integer()) -> client().
leave(Client0, PauseMs) ->
    #client{route = Route} = Client = refresh(abandon(Client0)),
    case endpoint(Client) =:= endpoint(Client0) andalso callsign_route:reserves(Route) =/= [] of
        true ->
            Client#client{turn_at = callsign_clock:now() + PauseMs};
        false ->
            timer:sleep(PauseMs),
            Client
    end.

-spec disconnect(client()) -> client().
disconnect(#client{idle = Idle} = Client) ->
    lists:foreach(fun callsign_connection:close/1, Idle),
    Client#client{idle = []}.

%% If this count rises during a request, a copy of that request may still reach a replica.
-spec unanswered(client()) -> non_neg_integer().
unanswered(#client{unanswered = Count}) ->
    Count.

%% Sleeps after a failed request. The time in which that has waited only for reserves counts too.
-spec back_off(client(), pos_integer()) -> ok.
back_off(#client{failed_at = none}, Ms) ->
    timer:sleep(Ms);
back_off(#client{failed_at = Time}, Ms) ->
    timer:sleep(callsign_clock:left(Time + Ms)).

%% The failure for a response that lacks something which release 0.12.0 sends.
-spec too_old() -> callsign:reason().
too_old() ->
    {unavailable, ?TOO_OLD}.

take_connection(Endpoint, #client{idle = Idle} = Client) ->
    case partition(Endpoint, Idle) of
        {[Connection | Here], Elsewhere} ->
            {Connection, true, Client#client{idle = Here ++ Elsewhere}};
        {[], _} ->
            take_unused(Endpoint, Client)
    end.

take_unused(Endpoint, #client{patience_ms = Patience, spare = Spare} = Client) ->
    case callsign_spare:take(Spare, Endpoint) of
        {ok, Connection} ->
            {Connection, true, Client#client{spare = none}};
        none ->
            Soon = callsign_clock:now() + 2 * Patience,
            {callsign_connection:open(Endpoint, Soon), false, Client}
    end.

%% Only connections to the present endpoint stay open.
keep(Connection, #client{idle = Idle} = Client) ->
    {Here, Elsewhere} = partition(endpoint(Client), [Connection | Idle]),
    lists:foreach(fun callsign_connection:close/1, Elsewhere),
    Client#client{idle = Here}.

partition(Endpoint, Connections) ->
    lists:partition(fun(One) -> callsign_connection:endpoint(One) =:= Endpoint end, Connections).

%% The job runs in the process of the connection.
job(Endpoint, Request, TimeoutMs, #client{members = fixed}) ->
    fun(Http) -> exchange(Http, {Endpoint, none}, Request, headers(Request), TimeoutMs) end;
job(Endpoint, Request, TimeoutMs, #client{members = {_, Roster}}) ->
    Own = callsign_roster:cluster(Roster),
    Required = callsign_roster:required_cluster(Endpoint, Roster),
    Members = ["Callsign-Members: ", callsign_roster:version(Endpoint, Roster), "\r\n"],
    Lines = [Members, cluster_header(Required, Own), headers(Request)],
    RosterEra = callsign_roster:era(Roster),
    Era = min(RosterEra, maps:get(era, Request, RosterEra)),
    fun(Http0) ->
        check_era(Era, unsent),
        Http = callsign_http:require_cluster(Http0, Required),
        try exchange(Http, {Endpoint, Own}, Request, Lines, TimeoutMs) of
            Decided ->
                check_era(Era, sent),
                Decided
        catch
            throw:{foreign, _} = Failure ->
                callsign_survey:doubt(Endpoint),
                throw(Failure)
        end
    end.

%% A request that requires the cluster has it as a parameter instead.
cluster_header(none, Own) when Own =/= none -> ["Callsign-Cluster: ", Own, "\r\n"];
cluster_header(_Required, _Own) -> [].

check_era(Era, Stage) ->
    case callsign_members:era() of
        Era -> ok;
        _ -> throw({moved, Stage})
    end.

exchange(Http, {Endpoint, Own}, #{target := Target} = Request, Lines, TimeoutMs) ->
    C0 = callsign_http:allow_wait(Http, maps:get(wait_ms, Request, 0)),
    Sent = callsign_clock:now(),
    Limit = Sent + TimeoutMs,
    Method = maps:get(method, Request, "GET"),
    {Status, Headers, C1} = callsign_http:exchange(C0, Method, Target, Lines, body(Request), Limit),
    case learn_members(Endpoint, Headers) of
        ok -> note_if_own(Status, Headers, Own);
        foreign -> reject(C1, {foreign, Status})
    end,
    {Body, C2} = read_object(C1, Headers, Request, Limit),
    Revision = number(<<"callsign-revision">>, Headers),
    Response = #{status => Status, body => Body, revision => Revision, sent => Sent},
    case judge(Response, Headers, Request) of
        {decided, Result} -> {{Result, callsign_clock:now() - Sent}, C2};
        {failed, Failure} -> reject(C2, Failure)
    end.

-spec reject(callsign_http:connection(), tuple()) -> no_return().
reject(Http, Failure) ->
    callsign_http:demote(Http),
    throw(Failure).

%% A proxy may remove the header.
note_if_own(_Status, #{<<"callsign-cluster">> := Own}, Own) -> callsign_members:note_response();
note_if_own(200, #{<<"callsign-revision">> := _}, _Own) -> callsign_members:note_response();
note_if_own(_Status, _Headers, _Own) -> ok.

learn_members(From, #{<<"callsign-members">> := Text}) -> callsign_members:learn(From, Text);
learn_members(_From, #{}) -> ok.

patience(Ms) ->
    min(max(Ms, ?PATIENCE_MS_MIN), ?PATIENCE_MS_MAX).

headers(#{idempotency_key := Key, headers := Lines}) -> ["Idempotency-Key: ", Key, "\r\n", Lines];
headers(#{headers := Lines}) -> Lines;
headers(#{}) -> [].

body(#{body := Bytes}) when is_binary(Bytes) -> Bytes;
body(#{body := Object}) -> callsign_codec:to_json(Object);
body(#{}) -> <<>>.

read_object(C, #{?TYPE := <<"text/event-stream", _/binary>>}, #{expect := stream}, _Deadline) ->
    {#{stream => true}, C};
read_object(
    C0, #{?TYPE := <<"application/octet-stream", _/binary>>} = Head, #{expect := bytes}, Deadline
) ->
    {Bytes, C1} = callsign_http:read_body(C0, Deadline),
    IsPlain = maps:get(<<"content-encoding">>, Head, <<"identity">>) =:= <<"identity">>,
    %% A proxy may turn "7" into W/"7" or "7-gzip".
    Tag = maps:get(<<"etag">>, Head, <<>>),
    case re:run(Tag, "^(?:[Ww]/)?\"([0-9]+)[\"-]", [{capture, [1], binary}]) of
        {match, [Digits]} when IsPlain ->
            {#{bytes => Bytes, etag => binary_to_integer(Digits)}, C1};
        _ ->
            {#{}, C1}
    end;
read_object(C0, _Headers, _Request, Deadline) ->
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
judge(#{status := 421, body := #{<<"type">> := <<"urn:callsign:problem:wrong_cluster">>}}, _, _) ->
    {failed, {foreign, 421}};
judge(Response, _Headers, #{expect := any}) ->
    {decided, {ok, Response}};
judge(#{status := Status, body := Body, revision := Revision} = Response, Headers, Request) ->
    #{expect := Expected} = Request,
    case Body of
        #{Expected := _} when Status =:= 200; Status =:= 201, Expected =:= <<"key">> ->
            {decided, {ok, Response}};
        #{} when Status =:= 304, Expected =:= <<"entries">>, Revision =/= none ->
            {decided, {ok, Response}};
        #{<<"code">> := <<"sequence_too_low">>, <<"sequence">> := Least} when is_integer(Least) ->
            {decided, {ok, Response}};
        #{<<"type">> := <<"urn:callsign:problem:", Code/binary>>} ->
            judge_problem(Status, {refused, Code, maps:get(<<"detail">>, Body, <<>>)});
        #{} ->
            {failed, {gateway, Status, number(<<"retry-after">>, Headers)}}
    end.

judge_problem(401, Refusal) -> {failed, {denied, Refusal}};
judge_problem(403, Refusal) -> {failed, {denied, name_setting(Refusal)}};
judge_problem(Status, Refusal) when Status =:= 503; Status =:= 504 -> {failed, Refusal};
judge_problem(Status, Refusal) when Status =:= 408; Status =:= 429 -> {failed, Refusal};
%% Another replica may have the route.
judge_problem(_Status, {_, <<"route_not_found">>, _} = Refusal) -> {failed, Refusal};
judge_problem(_Status, Refusal) -> {decided, {error, Refusal}}.

%% The advice of a replica is for the command and for HTTP.
name_setting({refused, Code, Detail}) when is_binary(Detail) ->
    case binary:split(Detail, <<"choose one with --env">>) of
        [Problem, _Advice] -> {refused, Code, <<Problem/binary, ?ENV_ADVICE>>};
        [_] -> {refused, Code, Detail}
    end;
name_setting(Refusal) ->
    Refusal.

conclude({denied, Refusal}, _Failures) ->
    Refusal;
conclude(_Last, Failures) ->
    Causes = [[At, ": ", cause(Why)] || {#{authority := At}, Why} <- maps:to_list(Failures)],
    {unavailable, unicode:characters_to_binary(lists:join("; ", Causes))}.

cause({denied, Refusal}) -> cause(Refusal);
cause({refused, <<"route_not_found">>, _}) -> ?TOO_OLD;
cause({refused, Code, Detail}) -> [Code, " (", Detail, ")"];
cause({gateway, Status, _}) -> ["status ", integer_to_list(Status), ", not from callsign"];
cause({foreign, 421}) -> "it belongs to another cluster";
cause({foreign, Status}) -> ["status ", integer_to_list(Status), ", probably from another cluster"];
cause({moved, _Stage}) -> <<"the node has moved to another cluster">>;
cause({bad_config, Message}) -> Message;
cause({http, timeout}) -> "no response";
cause({http, closed}) -> "the connection was closed";
cause({http, malformed}) -> "the response is not valid HTTP";
cause({http, {tls_alert, {Alert, _}}}) -> [atom_to_list(Alert), " in TLS: check the certificates"];
cause({http, Posix}) when is_atom(Posix) -> inet:format_error(Posix);
%% Such an error may contain the private key.
cause({http, _Other}) -> "TLS cannot use the certificate or its key".
