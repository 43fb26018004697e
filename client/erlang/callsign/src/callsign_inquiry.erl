%% @private
%% Finds out why the ticket of a singleton is lost. After a move or pause, the entry still has its
%% token. A removal may follow without changing the ticket, so this process keeps asking.
%%
%% It also examines the tree, and has the move announced before the child stops. Both may block, and
%% so are no job for callsign_holders.
-module(callsign_inquiry).

-export([start/2]).
-export_type([turn/0]).

-define(REPEAT_MS, 200).

%% `stop_ms' is the time that the child gets to stop.
-type turn() :: #{
    name := callsign:name(),
    key := callsign_codec:key(),
    token := callsign:token(),
    starter := pid(),
    child := pid(),
    stop_ms := non_neg_integer()
}.
%% `kept' is told once at most, and `removed' is the last news.
-type news() :: {kept, Members :: [pid()]} | removed.
-type tell() :: fun((news()) -> term()).

%% The caller kills this process when it needs no more news.
-spec start(turn(), tell()) -> pid().
start(Turn, Tell) ->
    spawn(fun() -> run(Turn, Tell) end).

run(#{key := Key, token := Token, starter := Starter, child := Child} = Turn, Tell) ->
    Announcement = callsign_announcer:announce(Turn),
    MayStop = map_get(stop_ms, Turn) > 0 andalso traps_exits(Child),
    case MayStop andalso read(Key, Token) of
        kept ->
            callsign_announcer:await(Announcement),
            Members = callsign_tree:members([Starter]),
            callsign_moves:close(Key),
            Tell({kept, Members}),
            await_removal(Key, Token);
        false ->
            callsign_announcer:await(Announcement),
            callsign_moves:close(Key);
        _RemovedOrUnknown ->
            ok
    end,
    Tell(removed).

%% Any other child has no terminate callback that could run, so it is killed without a lookup. The
%% reason `shutdown' would only keep supervisors from restarting the transient processes that exit
%% with it.
traps_exits(Child) ->
    process_info(Child, trap_exit) =:= {trap_exit, true}.

%% An outage does not end a stop that has begun: the lease limits that.
await_removal(Key, Token) ->
    timer:sleep(?REPEAT_MS),
    case read(Key, Token) of
        removed -> ok;
        _KeptOrUnknown -> await_removal(Key, Token)
    end.

read(Key, Token) ->
    case callsign_lookup:entry(Key, callsign_clock:now() + callsign_config:get(timeout_ms)) of
        {ok, #{<<"revision">> := Token}} -> kept;
        {ok, _OtherOrNone} -> removed;
        {error, _} -> unknown
    end.
