%% @private
%% The processes of the singletons that run on this node, which all stop when their name is lost.
%%
%% A tree begins with the callsign_starter of the singleton. A process belongs to it if a member has
%% spawned it and is linked to it. callsign_holders writes the table, whose rows are
%% {Name, Starter, Pinned}, from the grant of a reservation until the release of the name.
%% The starter may also pin.
-module(callsign_tree).

-export([init/0, put/2, pin/2, delete/1, starter/1, names/0]).
-export([children/1, members/1, starter_above/1, starter_above/2, parent/1, kill/1, kill/2]).

%% A process in a long native call reports its links late, and delays other kills by this at most.
-define(SEARCH_MS, 50).

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok.

-spec put(callsign:name(), pid()) -> true.
put(Name, Starter) ->
    ets:insert(?MODULE, {Name, Starter, []}).

%% These processes remain members when their parents exit, as they do during an orderly stop.
-spec pin(callsign:name(), [pid()]) -> boolean().
pin(Name, Members) ->
    ets:update_element(?MODULE, Name, {3, Members}).

-spec delete(callsign:name()) -> true.
delete(Name) ->
    ets:delete(?MODULE, Name).

-spec starter(callsign:name()) -> pid() | none.
starter(Name) ->
    try ets:lookup(?MODULE, Name) of
        [{_, Starter, _}] -> Starter;
        [] -> none
    catch
        error:badarg -> none
    end.

-spec names() -> [callsign:name()].
names() ->
    [Name || {Name, _, _} <- ets:tab2list(?MODULE)].

-spec children(pid()) -> [pid()].
children(Pid) ->
    case process_info(Pid, links) of
        {links, Links} -> [Link || Link <- Links, parent(Link) =:= Pid];
        undefined -> []
    end.

%% The starter of the name, if the calling process descends from it.
-spec starter_above(callsign:name()) -> pid() | none.
starter_above(Name) ->
    starter_above(Name, self()).

-spec starter_above(callsign:name(), pid()) -> pid() | none.
starter_above(Name, Pid) ->
    climb(starter(Name), Pid).

climb(none, _Pid) -> none;
climb(_Starter, undefined) -> none;
climb(Starter, Starter) -> Starter;
climb(Starter, Pid) -> climb(Starter, parent(Pid)).

-spec parent(pid() | port()) -> pid() | undefined.
parent(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, parent) of
        {parent, Parent} -> Parent;
        undefined -> undefined
    end;
parent(_PortOrRemote) ->
    undefined.

%% Kills the process and the members below it. Supervisors go first, so that they restart nothing.
-spec kill(pid()) -> ok.
kill(Top) ->
    kill_each(members([Top])).

%% Kills the trees of the names, and these other processes. The trees are searched first, because a
%% dead process has no links.
-spec kill([callsign:name()], [pid()]) -> ok.
kill(Names, Pids) ->
    Trees = [[Starter | Pinned] || Name <- Names, {_, Starter, Pinned} <- ets:take(?MODULE, Name)],
    Searches = lists:map(fun begin_kill/1, Trees),
    Deadline = callsign_clock:now() + ?SEARCH_MS,
    Late = [Search || Search <- Searches, not await(Search, callsign_clock:left(Deadline))],
    kill_each(lists:append(Trees) ++ Pids),
    lists:foreach(fun(Search) -> await(Search, infinity) end, Late).

begin_kill(Known) ->
    {_, Monitor} = spawn_opt(fun() -> kill_each(members(Known)) end, [monitor, {priority, high}]),
    Monitor.

await(Monitor, Timeout) ->
    receive
        {'DOWN', Monitor, process, _, _} -> true
    after Timeout -> false
    end.

%% These processes and the members below them, level by level.
-spec members([pid()]) -> [pid()].
members([]) -> [];
members(Level) -> Level ++ members(lists:flatmap(fun children/1, Level)).

%% Returns when the processes run no more code: the check of liveness waits for earlier signals.
%% All signals are sent first, so that a process in a long native call delays no other kill.
kill_each(Pids) ->
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids),
    false = lists:any(fun erlang:is_process_alive/1, Pids),
    ok.
