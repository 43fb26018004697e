%% @private
%% The singletons that are moving, on this node or on another one. Calls by name wait for their
%% successors. The table has the rows {Key, Leaving, Until}, and the persistent term says whether
%% it has any, so that a lookup usually encodes no name.
%%
%% A row ends when its callsign_announcer has finished. If that is stopped or disconnected instead,
%% a successor may still follow, so the row stays until its time is over.
%%
%% Nodes of other releases exchange the request of note/2: a change needs another tag.
-module(callsign_moves).
-behaviour(gen_server).

-export([start_link/0, note/2, find/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([notice/0, move/0]).

%% It has the key, because the name would create atoms on other nodes.
-type notice() :: #{
    env_id := non_neg_integer(),
    key := callsign_codec:key(),
    leaving := pid(),
    stop_ms := non_neg_integer(),
    announcer := pid()
}.
-type move() :: {Leaving :: pid(), Until :: callsign_clock:time()}.
-type state() :: #{callsign_codec:key() => {Monitor :: reference(), Timer :: reference()}}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Returns when calls on that node wait, or if it lacks this process. It may block without a limit.
-spec note(node(), notice()) -> ok.
note(Node, Notice) ->
    try
        gen_server:call({?MODULE, Node}, {moving, Notice}, infinity)
    catch
        exit:_ -> ok
    end.

-spec find(callsign:name()) -> [move()].
find(Name) ->
    try persistent_term:get(?MODULE, false) andalso ets:lookup(?MODULE, callsign_codec:key(Name)) of
        [{_Key, Leaving, Until}] -> [{Leaving, Until}];
        _None -> []
    catch
        error:badarg -> []
    end.

-spec init([]) -> {ok, state()}.
init([]) ->
    process_flag(priority, high),
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    {ok, publish(#{})}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, ok, state()}.
handle_call({moving, #{env_id := Env} = Notice}, _From, Moves) ->
    case callsign_config:get(env_id) of
        Env -> {reply, ok, publish(add(Notice, Moves))};
        _Other -> {reply, ok, Moves}
    end;
handle_call(_Unknown, _From, Moves) ->
    {reply, ok, Moves}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, Moves) ->
    {noreply, Moves}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({{down, Key}, Monitor, process, _Announcer, Reason}, Moves) when
    Reason =:= normal; Reason =:= noproc
->
    case Moves of
        #{Key := {Monitor, _Timer}} -> {noreply, remove(Key, Moves)};
        #{} -> {noreply, Moves}
    end;
handle_info({timeout, Timer, Key}, Moves) ->
    case Moves of
        #{Key := {_Monitor, Timer}} -> {noreply, remove(Key, Moves)};
        #{} -> {noreply, Moves}
    end;
handle_info(_Other, Moves) ->
    {noreply, Moves}.

%% The row of an earlier move is replaced, and its messages are ignored.
add(#{key := Key, leaving := Leaving, stop_ms := StopMs, announcer := Announcer}, Moves) ->
    Until = callsign_clock:now() + StopMs + callsign_config:get(timeout_ms),
    ets:insert(?MODULE, {Key, Leaving, Until}),
    Monitor = monitor(process, Announcer, [{tag, {down, Key}}]),
    Timer = erlang:start_timer(Until, self(), Key, [{abs, true}]),
    Moves#{Key => {Monitor, Timer}}.

remove(Key, Moves) ->
    ets:delete(?MODULE, Key),
    publish(maps:remove(Key, Moves)).

%% Replacing an atom causes no garbage collection.
publish(Moves) ->
    persistent_term:put(?MODULE, map_size(Moves) > 0),
    Moves.
