%% @private
%% Looks names up in the cluster. Lookups that wait at the same time share a request, which a worker
%% sends. The number of workers bounds the connections.
-module(callsign_lookup).
-behaviour(gen_server).

-export([child_specs/0, entry/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WORKERS, 16).
%% While this many requests are in flight, lookups gather for up to GATHER_MS.
-define(EAGER_REQUESTS, 2).
-define(GATHER_MS, 1).
%% Limits of the route.
-define(NAMES_MAX, 128).
-define(NAME_BYTES_MAX, 32768).
%% After a replica or a proxy has refused the route, it is not used for this time.
-define(UNSHARED_MS, 30000).
%% A worker closes a connection that was not used for this time.
-define(IDLE_MS, 5000).

-record(lookup, {
    key :: callsign_codec:key(),
    deadline :: callsign_clock:time(),
    timeout_ms :: non_neg_integer(),
    from :: gen_server:from(),
    may_share = true :: boolean()
}).

-record(state, {
    %% The first one was used last.
    idle :: [pid()],
    waiting = queue:new() :: queue:queue(#lookup{}),
    is_gathering = false :: boolean(),
    share_from :: callsign_clock:time(),
    delivered_at :: callsign_clock:time(),
    %% For lookups whose time ends before they are sent.
    failure = overloaded() :: callsign:reason()
}).

-type result() :: {ok, map() | none} | {error, callsign:reason()}.

-spec child_specs() -> [supervisor:child_spec()].
child_specs() ->
    [#{id => ?MODULE, start => {gen_server, start_link, [{local, ?MODULE}, ?MODULE, [], []]}}].

%% A linearizable read of the entry and its node. Time in a queue that advances does not count.
-spec entry(callsign_codec:key(), callsign_clock:time()) -> result().
entry(Key, Deadline) ->
    case callsign_config:get(mode) of
        cluster -> call({Key, callsign_clock:left(Deadline)});
        local -> {ok, none}
    end.

call(Request) ->
    try
        gen_server:call(?MODULE, Request, infinity)
    catch
        exit:_ -> {error, not_started}
    end.

overloaded() ->
    {unavailable, <<"the lookup has waited too long for a connection">>}.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    Client = callsign_request:new(),
    Workers = [proc_lib:spawn_link(fun() -> work(Client) end) || _ <- lists:seq(1, ?WORKERS)],
    Now = callsign_clock:now(),
    {ok, #state{idle = Workers, share_from = Now, delivered_at = Now}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call({Key, TimeoutMs}, From, #state{waiting = Waiting} = State) ->
    Deadline = callsign_clock:now() + TimeoutMs,
    Lookup = #lookup{key = Key, deadline = Deadline, timeout_ms = TimeoutMs, from = From},
    {noreply, gather(State#state{waiting = queue:in(Lookup, Waiting)})}.

-spec handle_cast({pid(), [#lookup{}], term()}, #state{}) -> {noreply, #state{}}.
handle_cast({Worker, Lookups, Result}, #state{idle = Idle} = State) ->
    {noreply, dispatch(settle(Lookups, Result, State#state{idle = [Worker | Idle]}))}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(gathered, State) ->
    {noreply, dispatch(State#state{is_gathering = false})};
handle_info(_Message, State) ->
    {noreply, State}.

gather(#state{idle = Idle} = State) ->
    IsEager = ?WORKERS - length(Idle) < ?EAGER_REQUESTS,
    case IsEager orelse not is_sharing(State) of
        true ->
            dispatch(State);
        false when State#state.is_gathering ->
            State;
        false ->
            _ = erlang:send_after(?GATHER_MS, self(), gathered),
            State#state{is_gathering = true}
    end.

is_sharing(#state{share_from = Time}) ->
    callsign_clock:left(Time) =:= 0.

dispatch(#state{idle = []} = State) ->
    State;
dispatch(#state{waiting = Waiting} = State) ->
    case queue:out(Waiting) of
        {empty, _} ->
            State;
        {{value, First}, Others} ->
            dispatch(assign(extend(First, State), State#state{waiting = Others}))
    end.

%% A lookup that was already sent keeps its deadline.
extend(#lookup{may_share = false} = Lookup, _State) ->
    Lookup;
extend(#lookup{deadline = Deadline, timeout_ms = Ms} = Lookup, #state{delivered_at = Time}) ->
    Lookup#lookup{deadline = max(Deadline, Time + Ms)}.

assign(#lookup{key = Key} = First, #state{idle = [Worker | Idle], waiting = Waiting} = State) ->
    MayShare = First#lookup.may_share andalso is_sharing(State),
    case callsign_clock:left(First#lookup.deadline) of
        0 ->
            reply(First, {error, State#state.failure}),
            State;
        _ when MayShare ->
            Bytes = ?NAME_BYTES_MAX - byte_size(Key),
            {Lookups, Others} = take(Waiting, [First], ?NAMES_MAX - 1, Bytes),
            Worker ! {look_up, [extend(Lookup, State) || Lookup <- Lookups]},
            State#state{idle = Idle, waiting = Others};
        _ ->
            Worker ! {look_up, [First]},
            State#state{idle = Idle}
    end.

take(Waiting, Taken, Names, Bytes) ->
    case queue:out(Waiting) of
        {{value, #lookup{key = Key} = Next}, Others} when Names > 0, byte_size(Key) =< Bytes ->
            take(Others, [Next | Taken], Names - 1, Bytes - byte_size(Key));
        _ ->
            {lists:reverse(Taken), Waiting}
    end.

settle([Lookup], {ok, #{body := Entry}}, State) ->
    deliver([Lookup], [Entry], State);
settle([Lookup], {error, {refused, <<"process_not_found">>, _}}, State) ->
    deliver([Lookup], [null], State);
settle([Lookup], {error, Reason}, State) ->
    reply(Lookup, {error, Reason}),
    State#state{failure = Reason};
settle(Lookups, {ok, #{status := 200, body := #{<<"entries">> := Entries}}}, State) when
    length(Entries) =:= length(Lookups)
->
    case lists:all(fun is_entry/1, Entries) of
        true -> deliver(Lookups, Entries, State);
        false -> separate(Lookups, State)
    end;
settle(Lookups, {ok, #{status := Status}}, State) when Status >= 403, Status =< 405 ->
    separate(Lookups, State#state{share_from = callsign_clock:now() + ?UNSHARED_MS});
settle(Lookups, {ok, _Refusal}, State) ->
    separate(Lookups, State);
settle(Lookups, {error, Reason}, State) ->
    separate(Lookups, State#state{failure = Reason}).

is_entry(#{<<"node_id">> := _}) -> true;
is_entry(Other) -> Other =:= null.

deliver(Lookups, Entries, State) ->
    Deliver = fun
        ({Lookup, null}) -> reply(Lookup, {ok, none});
        ({Lookup, Entry}) -> reply(Lookup, {ok, Entry})
    end,
    lists:foreach(Deliver, lists:zip(Lookups, Entries)),
    State#state{failure = overloaded(), delivered_at = callsign_clock:now()}.

%% Each lookup gets its own request, before those that wait.
separate(Lookups, #state{waiting = Waiting} = State) ->
    Alone = [Lookup#lookup{may_share = false} || Lookup <- Lookups],
    State#state{waiting = lists:foldr(fun queue:in_r/2, Waiting, Alone)}.

reply(#lookup{from = From}, Result) ->
    gen_server:reply(From, Result).

-spec work(callsign_request:client()) -> no_return().
work(Client) ->
    receive
        {look_up, Lookups} -> work(ask(Lookups, Client))
    after ?IDLE_MS ->
        Disconnected = callsign_request:disconnect(Client),
        receive
            {look_up, Lookups} -> work(ask(Lookups, Disconnected))
        end
    end.

ask(Lookups, Client0) ->
    Deadline = lists:min([Lookup#lookup.deadline || Lookup <- Lookups]),
    Query = ["?node=true&env_id=", integer_to_binary(callsign_config:get(env_id))],
    Request = request([Lookup#lookup.key || Lookup <- Lookups], Query),
    {Result, Client} = callsign_request:send(Client0, Request, Deadline),
    gen_server:cast(?MODULE, {self(), Lookups, Result}),
    Client.

request([Key], Query) ->
    Target = ["/api/registry", Query, "&name=", callsign_codec:escape(Key)],
    #{target => Target, expect => <<"node_id">>};
request(Keys, Query) ->
    #{method => "POST", target => ["/api/lookup", Query], body => #{names => Keys}, expect => any}.
