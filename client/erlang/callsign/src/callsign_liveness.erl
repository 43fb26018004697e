%% @private
%% What this node knows about the life of other nodes' holders.
%%
%% The process monitors the remote pids in callsign_table, and deletes the row of one that exits or
%% is disconnected. Its own table has {Key, Pid} for a holder that has exited, until the name
%% changes. It is separate from callsign_mirror, because a congested node blocks monitor/2.
-module(callsign_liveness).
-behaviour(gen_server).

-export([start_link/0, watch/3, forget/1, ended/1, is_dead/2, probe/1, run/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([run/0]).

-define(PROBE_MS, 1000).

-type run() :: running | missing | unknown.
-type state() :: #{callsign_codec:key() => {callsign:name(), reference()}}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Call forget/1 before the key gets another pid.
-spec watch(callsign_codec:key(), callsign:name(), pid()) -> ok.
watch(Key, Name, Pid) ->
    gen_server:cast(?MODULE, {watch, Key, Name, Pid}).

-spec forget(callsign_codec:key()) -> ok.
forget(Key) ->
    gen_server:cast(?MODULE, {forget, Key}).

%% Call this before reading the holder, because a change of the name deletes the result.
-spec ended(callsign_codec:key()) -> [pid()].
ended(Key) ->
    try
        [Pid || {_, Pid} <- ets:lookup(?MODULE, Key)]
    catch
        error:badarg -> []
    end.

%% A pid from an earlier run with the name of this node is not alive either.
-spec is_dead(pid(), Ended :: [pid()]) -> boolean().
is_dead(Pid, _Ended) when node(Pid) =:= node() -> not is_process_alive(Pid);
is_dead(Pid, Ended) -> lists:member(Pid, Ended).

%% Asks the node of the process. A congested connection suspends the sender beyond any timeout, so
%% erpc runs the request in another local process.
-spec probe(pid()) -> alive | dead | unreachable.
probe(Pid) ->
    try is_running(Pid) of
        true -> alive;
        false -> dead
    catch
        _:_ -> unreachable
    end.

is_running(Pid) when node(Pid) =:= node() ->
    is_process_alive(Pid);
is_running(Pid) ->
    Request = [node(Pid), erlang, is_process_alive, [Pid], ?PROBE_MS],
    erpc:call(node(), erpc, call, Request, ?PROBE_MS).

%% Guesses whether the program behind an entry without a pid still runs. Programs in other languages
%% count as running. In a container, each run may have the same process id.
-spec run(map()) -> run().
run(Entry) ->
    Own = list_to_integer(os:getpid()),
    case callsign_codec:os_process(Entry) of
        not_erlang -> running;
        elsewhere -> unknown;
        Own -> missing;
        OsPid -> find_os_process(OsPid)
    end.

find_os_process(OsPid) ->
    case file:read_link(lists:concat(["/proc/", OsPid, "/exe"])) of
        {error, enoent} -> missing;
        _ -> running
    end.

-spec init([]) -> {ok, state()}.
init([]) ->
    process_flag(priority, high),
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    ok = net_kernel:monitor_nodes(true),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, ok, state()}.
handle_call(_Request, _From, Watched) ->
    {reply, ok, Watched}.

-spec handle_cast(tuple(), state()) -> {noreply, state()}.
handle_cast({watch, Key, Name, Pid}, Watched) ->
    case is_alive() andalso not is_map_key(Key, Watched) of
        true ->
            Monitor = monitor(process, Pid, [{tag, {down, Key}}]),
            {noreply, Watched#{Key => {Name, Monitor}}};
        false ->
            {noreply, Watched}
    end;
handle_cast({forget, Key}, Watched) ->
    ets:delete(?MODULE, Key),
    case maps:take(Key, Watched) of
        {{_Name, Monitor}, Others} ->
            demonitor(Monitor),
            {noreply, Others};
        error ->
            {noreply, Watched}
    end.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({{down, Key}, Monitor, process, Pid, Reason}, Watched) ->
    case maps:take(Key, Watched) of
        {{Name, Monitor}, Others} ->
            ets:insert(?MODULE, [{Key, Pid} || Reason =/= noconnection]),
            callsign_table:delete(Name, Pid),
            {noreply, Others};
        _ ->
            {noreply, Watched}
    end;
%% Rows from before the start of distribution have no monitor. The next lookups add them again.
handle_info({nodeup, Node}, Watched) when Node =:= node() ->
    _ = callsign_table:delete_remote(),
    {noreply, Watched};
handle_info(_Other, Watched) ->
    {noreply, Watched}.
