%% @private
%% A copy of the names that other Erlang nodes hold, made from the events of callsign_stream.
%%
%% The copy is by key, in rows {Key, NodeId, ExternalPid}. A name that this node looks up also gets
%% a row in callsign_table, where the next lookup finds it without encoding it. While a node has
%% no distribution, its rows have `none' instead of a pid.
%%
%% A stream does not show that it is current, so a probe repeats a linearizable read. When the copy
%% has reached the revision of that read, it has all changes from before the read (decision 0105).
-module(callsign_mirror).
-behaviour(gen_server).

-export([start_link/0, find/2, decode/3, apply_events/1, filter/0]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(PROBES_PER_AGE, 3).

-record(state, {
    %% The id of the last event. The copy is incomplete while its revision is 0.
    position = <<"0">> :: binary(),
    %% Changes when the copy is discarded, so that a running probe does not count for the next one.
    epoch = make_ref() :: reference(),
    keys_by_node = #{} :: #{integer() => #{callsign_codec:key() => ProcessId :: integer()}},
    looked_up = #{} :: #{callsign_codec:key() => {callsign:name(), pid()}},
    %% The copy is fresh until these times, as soon as it has these revisions. Newest first.
    proofs = [] :: [{Revision :: integer(), callsign_clock:time()}]
}).

-type event() :: #{binary() => binary()}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec find(callsign:name(), callsign_codec:key()) -> pid() | miss.
find(Name, Key) ->
    Ended = callsign_liveness:ended(Key),
    try callsign_table:is_fresh() andalso ets:lookup(?MODULE, Key) of
        [{_, _, External}] when is_binary(External) ->
            Pid = decode(Name, Key, External),
            case callsign_liveness:is_dead(Pid, Ended) of
                true -> miss;
                false -> Pid
            end;
        _ ->
            miss
    catch
        error:badarg -> miss
    end.

%% Also asks for a row in callsign_table. Its monitor must not open a connection.
-spec decode(callsign:name(), callsign_codec:key(), binary()) -> pid().
decode(Name, Key, External) ->
    Pid = binary_to_term(External),
    case not is_alive() orelse lists:member(node(Pid), nodes(connected)) of
        true -> gen_server:cast(?MODULE, {looked_up, Name, Key, External});
        false -> ok
    end,
    Pid.

-spec apply_events([event()]) -> ok.
apply_events(Events) ->
    gen_server:call(?MODULE, {events, Events}, infinity).

%% The query that selects the changes which the copy lacks. An incomplete copy is discarded.
-spec filter() -> iolist().
filter() ->
    filter(gen_server:call(?MODULE, resume, infinity)).

filter(Position) ->
    ["env_id=", integer_to_binary(callsign_config:get(env_id)), "&after=", Position].

position() ->
    gen_server:call(?MODULE, position, infinity).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    _ = proc_lib:spawn_link(fun() -> probe(callsign_home:client()) end),
    {ok, reset()}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call({events, Events}, _From, State) ->
    {reply, ok, use_proofs(lists:foldl(fun on_event/2, State, Events))};
%% A part of a listing has no history mark, so a replica with another history may send no reset.
handle_call(resume, _From, #state{position = <<"0">>} = State) ->
    {reply, <<"0">>, change(<<"reset">>, #{}, State)};
handle_call(resume, _From, #state{position = Position} = State) ->
    {reply, Position, State};
handle_call(position, _From, #state{epoch = Epoch, position = Position} = State) ->
    {reply, {Epoch, Position}, State}.

-spec handle_cast(tuple(), #state{}) -> {noreply, #state{}}.
handle_cast({looked_up, Name, Key, External}, #state{looked_up = LookedUp} = State) ->
    Pid = binary_to_term(External),
    IsDead = callsign_liveness:is_dead(Pid, callsign_liveness:ended(Key)),
    case ets:lookup(?MODULE, Key) of
        %% A pid with the name of this node is from an earlier run. Its row would count as local.
        [{_, _, External}] when node(Pid) =/= node(), not IsDead ->
            _ = callsign_table:put_remote(Name, Pid),
            callsign_liveness:watch(Key, Name, Pid),
            {noreply, State#state{looked_up = LookedUp#{Key => {Name, Pid}}}};
        _ ->
            {noreply, State}
    end;
handle_cast({proof, Epoch, Proof}, #state{epoch = Epoch, proofs = Proofs} = State) ->
    {noreply, use_proofs(State#state{proofs = lists:sublist([Proof | Proofs], ?PROBES_PER_AGE)})};
handle_cast({proof, _FormerEpoch, _Proof}, State) ->
    {noreply, State}.

use_proofs(#state{position = Position, proofs = Proofs} = State) ->
    Reached = revision(Position),
    case lists:splitwith(fun({Revision, _}) -> Revision > Reached end, Proofs) of
        {Ahead, [{_, FreshUntil} | _]} ->
            callsign_table:set_fresh_until(FreshUntil),
            State#state{proofs = Ahead};
        {_, []} ->
            State
    end.

on_event(#{<<"id">> := Id} = Event, State0) ->
    State = on_event(maps:remove(<<"id">>, Event), State0),
    State#state{position = binary:copy(Id)};
on_event(#{<<"event">> := Kind, <<"data">> := Data}, State) ->
    change(Kind, callsign_codec:from_json(Data), State);
on_event(#{}, State) ->
    State.

change(<<"put">>, #{<<"name">> := Key, <<"node_id">> := NodeId} = Entry, State) ->
    add(binary:copy(Key), NodeId, Entry, remove(Key, State));
change(<<"remove">>, #{<<"name">> := Key}, State) ->
    remove(Key, State);
%% The pids of a node change when its distribution starts or stops.
change(<<"node_changed">>, #{<<"node_id">> := NodeId} = Node, State0) ->
    Rename = fun(Key, Id, State) ->
        add(Key, NodeId, #{<<"process_id">> => Id, <<"node">> => Node}, remove(Key, State))
    end,
    maps:fold(Rename, State0, maps:get(NodeId, State0#state.keys_by_node, #{}));
change(<<"node_", _/binary>>, #{<<"node_id">> := NodeId}, #state{keys_by_node = Nodes} = State0) ->
    State = lists:foldl(fun remove/2, State0, maps:keys(maps:get(NodeId, Nodes, #{}))),
    State#state{keys_by_node = maps:remove(NodeId, Nodes)};
change(<<"reset">>, _Data, #state{looked_up = LookedUp}) ->
    lists:foreach(fun callsign_liveness:forget/1, maps:keys(LookedUp)),
    reset();
change(_Kind, _Data, State) ->
    State.

add(Key, NodeId, #{<<"process_id">> := Id} = Entry, State) ->
    case {callsign_codec:holder(Entry), Entry} of
        {{remote, External}, _} ->
            insert({Key, NodeId, External}, Id, State);
        {foreign, #{<<"node">> := #{<<"attributes">> := #{<<"erlang.vm">> := _}}}} ->
            insert({Key, NodeId, none}, Id, State);
        _ ->
            State
    end.

insert({Key, NodeId, _} = Row, Id, #state{keys_by_node = Nodes} = State) ->
    ets:insert(?MODULE, Row),
    Keys = maps:get(NodeId, Nodes, #{}),
    State#state{keys_by_node = Nodes#{NodeId => Keys#{Key => Id}}}.

remove(Key, #state{keys_by_node = Nodes, looked_up = LookedUp} = State) ->
    case ets:take(?MODULE, Key) of
        [{_, NodeId, _}] ->
            unpublish(Key, maps:find(Key, LookedUp)),
            Keys = maps:remove(Key, map_get(NodeId, Nodes)),
            Others = maps:remove(Key, LookedUp),
            State#state{keys_by_node = Nodes#{NodeId := Keys}, looked_up = Others};
        [] ->
            State
    end.

unpublish(Key, {ok, {Name, Pid}}) ->
    callsign_table:delete(Name, Pid),
    callsign_liveness:forget(Key);
unpublish(_Key, error) ->
    ok.

reset() ->
    callsign_table:set_fresh_until(callsign_clock:now()),
    ets:delete_all_objects(?MODULE),
    _ = callsign_table:delete_remote(),
    #state{}.

-spec probe(callsign_request:client()) -> no_return().
probe(Client) ->
    timer:sleep(callsign_config:get(max_age_ms) div ?PROBES_PER_AGE),
    {Epoch, Position} = position(),
    case revision(Position) > 0 andalso ets:info(?MODULE, size) > 0 of
        true -> probe(prove(Client, Epoch, Position));
        false -> probe(callsign_request:refresh(Client))
    end.

prove(Client0, Epoch, Position) ->
    MaxAge = callsign_config:get(max_age_ms),
    Request = #{target => ["/api/registry?limit=1&", filter(Position)], expect => <<"entries">>},
    {Result, Client} = callsign_request:send(Client0, Request, callsign_clock:now() + MaxAge),
    Asked = revision(Position),
    case Result of
        {ok, #{status := 304, sent := Sent}} ->
            gen_server:cast(?MODULE, {proof, Epoch, {Asked, Sent + MaxAge}});
        {ok, #{revision := Revision, sent := Sent}} when is_integer(Revision), Revision > Asked ->
            gen_server:cast(?MODULE, {proof, Epoch, {Revision, Sent + MaxAge}});
        _ ->
            ok
    end,
    Client.

revision(Position) ->
    [Digits | _Mark] = binary:split(Position, <<"-">>),
    binary_to_integer(Digits).
