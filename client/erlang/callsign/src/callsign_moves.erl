%% @private
%% The singletons that are moving, on this node or on another one. Calls by name wait for their
%% successors. The table has the rows {Key, Leaving, Until}, and the persistent term says whether
%% it has any, so that a lookup usually encodes no name.
%%
%% A row ends when its callsign_announcer has finished. If that is stopped or disconnected instead,
%% a successor may still follow, so the row stays until its time is over.
%%
%% On the holder's node, calls are admitted to the child until the move is closed for its stop.
%%
%% Nodes of other releases exchange the requests of note/2 and is_late/2: changes need other tags.
-module(callsign_moves).
-behaviour(gen_server).

-export([start_link/0, note/2, find/1, admit/2, close/1, is_late/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([notice/0, move/0]).

%% How long admitted callers delay the stop, if they do not get to send their requests.
-define(SEND_MS, 20).
%% How long a holder's node that does not respond delays is_late/2.
-define(ASK_MS, 250).

-record(entry, {
    monitor :: reference(),
    timer :: reference(),
    leaving :: pid(),
    stop_ms :: non_neg_integer(),
    stage = {open, #{}} :: {open, Admitted :: #{pid() => []}} | {closed, callsign_clock:time()}
}).

%% It has the key, because the name would create atoms on other nodes.
-type notice() :: #{
    env_id := non_neg_integer(),
    key := callsign_codec:key(),
    leaving := pid(),
    stop_ms := non_neg_integer(),
    announcer := pid()
}.
-type move() :: {Leaving :: pid(), Until :: callsign_clock:time()}.
-type state() :: #{callsign_codec:key() => #entry{}}.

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

%% Whether the caller may still send one request to the leaving process.
-spec admit(callsign:name(), pid() | undefined) -> boolean().
admit(Name, Leaving) when is_pid(Leaving), node(Leaving) =:= node() ->
    ask(node(), {admit, callsign_codec:key(Name), Leaving}, infinity);
admit(_Name, _RemoteOrNone) ->
    false.

%% Admits no more calls, and returns when the admitted ones have reached the child.
-spec close(callsign_codec:key()) -> ok.
close(Key) ->
    Admitted = gen_server:call(?MODULE, {close, Key}, infinity),
    await_requests(Admitted, callsign_clock:now() + ?SEND_MS).

%% An admitted caller does not wait for anything before it has sent its request.
await_requests(Callers, Deadline) ->
    Busy = lists:filter(fun is_busy/1, Callers),
    case Busy =/= [] andalso callsign_clock:left(Deadline) > 0 of
        true ->
            timer:sleep(1),
            await_requests(Busy, Deadline);
        false ->
            ok
    end.

is_busy(Pid) ->
    not lists:member(process_info(Pid, status), [{status, waiting}, undefined]).

%% Whether the leaving process still runs after three quarters of the time for its stop.
-spec is_late(callsign:name(), pid()) -> boolean().
is_late(Name, Leaving) ->
    ask(node(Leaving), {is_late, callsign_codec:key(Name), Leaving}, ?ASK_MS).

ask(Node, Question, Timeout) ->
    try
        gen_server:call({?MODULE, Node}, Question, Timeout) =:= true
    catch
        exit:_ -> false
    end.

-spec init([]) -> {ok, state()}.
init([]) ->
    process_flag(priority, high),
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    {ok, publish(#{})}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, term(), state()}.
handle_call({moving, #{env_id := Env} = Notice}, _From, Moves) ->
    case callsign_config:get(env_id) of
        Env -> {reply, ok, publish(add(Notice, Moves))};
        _Other -> {reply, ok, Moves}
    end;
handle_call({admit, Key, Leaving}, {Caller, _}, Moves) ->
    case Moves of
        #{Key := #entry{leaving = Leaving, stage = {open, Admitted}} = Entry} ->
            {reply, true, Moves#{Key := Entry#entry{stage = {open, Admitted#{Caller => []}}}}};
        #{} ->
            {reply, false, Moves}
    end;
handle_call({close, Key}, _From, Moves) ->
    case Moves of
        #{Key := #entry{stage = {open, Admitted}} = Entry} ->
            Closed = Entry#entry{stage = {closed, callsign_clock:now()}},
            {reply, maps:keys(Admitted), Moves#{Key := Closed}};
        #{} ->
            {reply, [], Moves}
    end;
handle_call({is_late, Key, Leaving}, _From, Moves) ->
    case Moves of
        #{Key := #entry{leaving = Leaving, stop_ms = Ms, stage = {closed, At}}} when Ms > 0 ->
            IsLate = callsign_clock:left(At + Ms - Ms div 4) =:= 0,
            {reply, IsLate andalso is_process_alive(Leaving), Moves};
        #{} ->
            {reply, false, Moves}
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
        #{Key := #entry{monitor = Monitor}} -> {noreply, remove(Key, Moves)};
        #{} -> {noreply, Moves}
    end;
handle_info({timeout, Timer, Key}, Moves) ->
    case Moves of
        #{Key := #entry{timer = Timer}} -> {noreply, remove(Key, Moves)};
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
    Moves#{Key => #entry{monitor = Monitor, timer = Timer, leaving = Leaving, stop_ms = StopMs}}.

remove(Key, Moves) ->
    ets:delete(?MODULE, Key),
    publish(maps:remove(Key, Moves)).

%% Replacing an atom causes no garbage collection.
publish(Moves) ->
    persistent_term:put(?MODULE, map_size(Moves) > 0),
    Moves.
