%% @private
%% Finds out why the ticket of a singleton is lost. After a move or pause, the entry still has its
%% token. A removal may follow without changing the ticket, so this process keeps asking.
%%
%% It also examines the tree, which may block, and so is no job for callsign_holders.
-module(callsign_inquiry).

-export([start/4]).

-define(REPEAT_MS, 200).

%% `kept' is told once at most, and `removed' is the last news.
-type news() :: {kept, Members :: [pid()]} | removed.
-type tell() :: fun((news()) -> term()).

%% The caller kills this process when it needs no more news.
-spec start(callsign_codec:key(), callsign:token(), {Starter :: pid(), Child :: pid()}, tell()) ->
    pid().
start(Key, Token, Tree, Tell) ->
    spawn(fun() -> run(Key, Token, Tree, Tell) end).

run(Key, Token, {Starter, Child}, Tell) ->
    case traps_exits(Child) andalso read(Key, Token) =:= kept of
        true ->
            Tell({kept, callsign_tree:members([Starter])}),
            await_removal(Key, Token);
        false ->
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
