%% @private
%% The ETS table from which calls by name are answered. Its rows are {Name, Pid}.
%%
%% callsign_holders writes the processes of this node, and callsign_mirror those of other nodes.
%% A local row replaces a remote one, and each writer deletes only its own rows. Remote rows count
%% only while the mirror is proven to be fresh. The local row {Name, undefined} says that this node
%% has the name, but no process for it yet.
-module(callsign_table).

-export([init/0, find/1, find_local/1, put_local/2, put_remote/2, delete/2, delete_remote/0]).
-export([local_names/0, is_fresh/0, set_fresh_until/1, kill_holders/0, kill_holders/2]).

-compile({inline, [judge/2]}).

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    set_fresh_until(callsign_clock:now()).

-spec find(callsign:name()) -> pid() | undefined | miss.
find(Name) ->
    try
        %% This is read first, because a later proof says nothing about a row that was read before.
        FreshUntil = persistent_term:get(?MODULE),
        judge(ets:lookup_element(?MODULE, Name, 2), FreshUntil)
    catch
        error:badarg -> miss
    end.

judge(undefined, _FreshUntil) ->
    undefined;
judge(Pid, _FreshUntil) when node(Pid) =:= node() ->
    %% A supervisor restarts a child before the name of the dead one is released.
    case is_process_alive(Pid) of
        true -> Pid;
        false -> undefined
    end;
judge(Pid, FreshUntil) ->
    case os:perf_counter() < FreshUntil of
        true -> Pid;
        false -> miss
    end.

-spec find_local(callsign:name()) -> pid() | undefined.
find_local(Name) ->
    case find(Name) of
        Pid when is_pid(Pid), node(Pid) =:= node() -> Pid;
        _ -> undefined
    end.

-spec local_names() -> {ok, [callsign:name()]} | {error, not_started}.
local_names() ->
    try ets:select(?MODULE, [{{'_', '$1'}, [{'=:=', {node, '$1'}, {node}}], ['$_']}]) of
        Rows -> {ok, [Name || {Name, Pid} <- Rows, is_process_alive(Pid)]}
    catch
        error:badarg -> {error, not_started}
    end.

-spec put_local(callsign:name(), pid() | undefined) -> true.
put_local(Name, Pid) ->
    ets:insert(?MODULE, {Name, Pid}).

-spec put_remote(callsign:name(), pid()) -> boolean().
put_remote(Name, Pid) ->
    ets:insert_new(?MODULE, {Name, Pid}).

-spec delete(callsign:name(), pid() | undefined) -> true.
delete(Name, Pid) ->
    ets:delete_object(?MODULE, {Name, Pid}).

-spec delete_remote() -> non_neg_integer().
delete_remote() ->
    ets:select_delete(?MODULE, [{{'_', '$1'}, [{'=/=', {node, '$1'}, {node}}], [true]}]).

-spec is_fresh() -> boolean().
is_fresh() ->
    os:perf_counter() < persistent_term:get(?MODULE).

%% The time is stored for os:perf_counter/0, which is the cheapest clock to read. With 64 bits it is
%% a small integer, so replacing this persistent term causes no garbage collection.
-spec set_fresh_until(callsign_clock:time()) -> ok.
set_fresh_until(Time) ->
    Now = os:perf_counter(),
    Left = erlang:convert_time_unit(Time - callsign_clock:now() - 1, millisecond, perf_counter),
    persistent_term:put(?MODULE, Now + Left).

%% The rows are deleted first: that of a dead process would say that no node has the name.
%% The singletons of `Names' are killed too, even if they have no holder yet.
-spec kill_holders([{callsign:name(), pid()}], [callsign:name()]) -> ok.
kill_holders(Rows, Names) ->
    lists:foreach(fun({Name, Pid}) -> delete(Name, Pid) end, Rows),
    callsign_tree:kill(Names, [Pid || {_, Pid} <- Rows]).

-spec kill_holders() -> ok.
kill_holders() ->
    ets:match_delete(?MODULE, {'_', undefined}),
    Rows = [Row || {_, Pid} = Row <- ets:tab2list(?MODULE), node(Pid) =:= node()],
    kill_holders(Rows, callsign_tree:names()).
