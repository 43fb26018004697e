%% @private
%% The ETS table from which calls by name are answered. Its rows are {Name, Pid}.
%%
%% callsign_holders writes the processes of this node, and callsign_mirror those of other nodes.
%% A local row replaces a remote one, and each writer deletes only its own rows. Remote rows count
%% only while the mirror is proven to be fresh.
-module(callsign_table).

-export([init/0, find/1, find_local/1, put_local/2, put_remote/2, delete/2, delete_remote/0]).
-export([is_fresh/0, set_fresh_until/1, kill/1, kill_holders/0]).

-spec init() -> ok.
init() ->
    Table = ets:new(?MODULE, [public, {read_concurrency, true}]),
    persistent_term:put(?MODULE, {Table, atomics:new(1, [])}).

-spec find(callsign:name()) -> pid() | undefined | miss.
find(Name) ->
    try
        {Table, FreshUntil} = persistent_term:get(?MODULE),
        judge(ets:lookup(Table, Name), FreshUntil)
    catch
        error:badarg -> exit({callsign, not_started})
    end.

judge([], _FreshUntil) ->
    miss;
judge([{_, Pid}], _FreshUntil) when node(Pid) =:= node() ->
    %% A supervisor restarts a child before the name of the dead one is released.
    case is_process_alive(Pid) of
        true -> Pid;
        false -> undefined
    end;
judge([{_, Pid}], FreshUntil) ->
    case os:perf_counter() < atomics:get(FreshUntil, 1) of
        true -> Pid;
        false -> miss
    end.

-spec find_local(callsign:name()) -> pid() | undefined.
find_local(Name) ->
    case find(Name) of
        Pid when is_pid(Pid), node(Pid) =:= node() -> Pid;
        _ -> undefined
    end.

-spec put_local(callsign:name(), pid()) -> true.
put_local(Name, Pid) ->
    ets:insert(table(), {Name, Pid}).

-spec put_remote(callsign:name(), pid()) -> boolean().
put_remote(Name, Pid) ->
    ets:insert_new(table(), {Name, Pid}).

-spec delete(callsign:name(), pid()) -> true.
delete(Name, Pid) ->
    ets:delete_object(table(), {Name, Pid}).

-spec delete_remote() -> non_neg_integer().
delete_remote() ->
    ets:select_delete(table(), [{{'_', '$1'}, [{'=/=', {node, '$1'}, {node}}], [true]}]).

-spec is_fresh() -> boolean().
is_fresh() ->
    {_, FreshUntil} = persistent_term:get(?MODULE),
    os:perf_counter() < atomics:get(FreshUntil, 1).

%% The time is stored for os:perf_counter/0, which is the cheapest clock to read.
-spec set_fresh_until(callsign_clock:time()) -> ok.
set_fresh_until(Time) ->
    {_, FreshUntil} = persistent_term:get(?MODULE),
    Now = os:perf_counter(),
    Left = erlang:convert_time_unit(Time - callsign_clock:now() - 1, millisecond, perf_counter),
    atomics:put(FreshUntil, 1, Now + Left).

%% Returns when the process runs no more code: the check of liveness waits for earlier signals.
-spec kill(pid()) -> ok.
kill(Pid) ->
    exit(Pid, kill),
    false = is_process_alive(Pid),
    ok.

-spec kill_holders() -> ok.
kill_holders() ->
    Local = [Row || {_, Pid} = Row <- ets:tab2list(table()), node(Pid) =:= node()],
    lists:foreach(fun({_, Pid}) -> kill(Pid) end, Local),
    lists:foreach(fun({Name, Pid}) -> delete(Name, Pid) end, Local).

table() ->
    element(1, persistent_term:get(?MODULE)).
