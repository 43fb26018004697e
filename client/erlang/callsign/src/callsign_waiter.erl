%% @private
%% Decides whether a call must not wait for the successor of a singleton, because a process that
%% stops needs the caller. Nothing here takes a message from the caller's mailbox.
%%
%% Nodes of other releases call examine/2: a change needs another name.
-module(callsign_waiter).

-export([is_exempt/3, is_needed/2, is_in_demand/1]).
-export([examine/2]).

%% How long a node that does not respond delays one look at its processes.
-define(EXAMINE_MS, 250).

%% A `caller' has a request in the waiter's mailbox. A `watcher' only monitors a blocked process.
-type suspect() :: {caller | watcher, pid()}.
-type frames() :: [{module(), Function :: atom()}].

%% The singleton's own tree would wait for itself, both in the old and in the new place. A process
%% that stops would spend the time that it has for saving.
-spec is_exempt(callsign:name(), pid(), frames()) -> boolean().
is_exempt(Name, Pid, Frames) ->
    lists:any(fun is_terminate/1, Frames) orelse
        callsign_starter:is_stopping(Pid) orelse
        callsign_tree:starter_above(Name, Pid) =/= none.

%% This also covers processes outside of singletons, as far as the stack trace reaches.
is_terminate({gen_server, try_terminate}) -> true;
is_terminate({gen_statem, terminate}) -> true;
is_terminate(_Frame) -> false.

frames(Pid) ->
    case process_info(Pid, current_stacktrace) of
        {current_stacktrace, Stack} -> [{Module, Function} || {Module, Function, _, _} <- Stack];
        undefined -> []
    end.

%% Whether the waiter has been asked to stop, or an exempt process awaits its reply, also through
%% the calls of others.
-spec is_needed(callsign:name(), pid()) -> boolean().
is_needed(Name, Waiter) ->
    case process_info(Waiter, [parent, messages]) of
        [{parent, Parent}, {messages, Messages}] ->
            lists:any(fun(Message) -> is_stop(Message, Parent) end, Messages) orelse
                is_exempt(Name, Waiter, frames(Waiter)) orelse
                search(Name, lists:flatmap(fun sender/1, Messages), []);
        undefined ->
            false
    end.

%% Outside of a supervision tree, a parent may simply have finished its work.
is_stop({'EXIT', Parent, Reason}, Parent) -> Reason =/= normal;
is_stop({system, _From, {terminate, _Reason}}, _Parent) -> true;
is_stop(_Message, _Parent) -> false.

sender({Tag, {Pid, _}, _Request}) when is_pid(Pid), Tag =:= '$gen_call' orelse Tag =:= system ->
    [{caller, Pid}];
sender(_Message) ->
    [].

search(_Name, [], _Seen) ->
    false;
search(Name, Suspects, Seen0) ->
    ByNode = maps:groups_from_list(fun({_, Pid}) -> node(Pid) end, Suspects),
    Findings = lists:append([examine_at(Node, Name, Own) || {Node, Own} <- maps:to_list(ByNode)]),
    Seen = Suspects ++ Seen0,
    lists:member(exempt, Findings) orelse search(Name, lists:usort(Findings) -- Seen, Seen).

examine_at(Node, Name, Suspects) when Node =:= node() ->
    examine(Name, Suspects);
examine_at(Node, Name, Suspects) ->
    try
        erpc:call(Node, ?MODULE, examine, [Name, Suspects], ?EXAMINE_MS)
    catch
        _:_SilentOrOlder -> []
    end.

%% Returns the next suspects, and `exempt' for each exempt process that is blocked.
-spec examine(callsign:name(), [suspect()]) -> [exempt | suspect()].
examine(Name, Suspects) ->
    Blocked = [Pid || {Kind, Pid} <- Suspects, Kind =:= caller orelse calls_its_only_monitor(Pid)],
    case lists:any(fun(Pid) -> is_exempt(Name, Pid, frames(Pid)) end, Blocked) of
        true -> [exempt];
        false -> [{watcher, Watcher} || Pid <- Blocked, Watcher <- watchers(Pid)]
    end.

%% A call monitors its target. With several monitors, the target is not known.
calls_its_only_monitor(Pid) ->
    case process_info(Pid, [current_function, monitors]) of
        [{current_function, {Module, Function, _}}, {monitors, [_]}] ->
            Calls = [{gen, do_call}, {gen_statem, call_clean}, {erpc, call}],
            lists:member({Module, Function}, Calls);
        _Other ->
            false
    end.

watchers(Pid) ->
    case process_info(Pid, monitored_by) of
        {monitored_by, Watchers} -> lists:filter(fun erlang:is_pid/1, Watchers);
        undefined -> []
    end.

%% Whether another process may need the waiter in a way that is_needed/2 cannot see: through a plain
%% message, or a lock or pool, which monitors its users.
-spec is_in_demand(pid()) -> boolean().
is_in_demand(Waiter) ->
    process_info(Waiter, message_queue_len) =/= {message_queue_len, 0} orelse
        watchers(Waiter) =/= [].
