%% @private
%% One turn of a singleton: waits in the queue of the name, starts the child, and is its parent.
%% The start may block, so callsign_singleton, which must respond to its supervisor, cannot do this.
%%
%% This process is killed with the child's tree when the name is lost, and may be after hand_over/1.
%% Otherwise it exits with {shutdown, outcome()}, and never before the child.
-module(callsign_starter).

-export([start_link/2, stop/3, hand_over/1, is_stopping/1]).
-export([init/3]).

%% In the dictionary of a starter that has asked its child to stop.
-define(STOPPING, '$callsign_stopping').

%% `unavailable' means that the node could not queue for the name, or has lost its place.
-type outcome() :: retry | unavailable | ignore | {exited, Reason :: term()}.

%% The caller gets {started, Starter, Child} when the child runs and has the name.
-spec start_link(callsign:name(), map()) -> pid().
start_link(Name, Spec) ->
    proc_lib:spawn_link(?MODULE, init, [self(), Name, Spec]).

%% Returns when the child has stopped, even if it was still starting.
-spec stop(pid(), callsign:name(), map()) -> ok.
stop(Starter, Name, Spec) ->
    _ = shut_down(Starter, shutdown_of(Spec), fun interrupt/1, {Name, Starter}),
    ok.

%% Asks the child to stop, as soon as it has started. The caller limits the time.
-spec hand_over(pid()) -> ok.
hand_over(Starter) ->
    Starter ! {?MODULE, hand_over},
    ok.

%% Whether the process is in the tree of a singleton on this node that has been asked to stop.
-spec is_stopping(pid()) -> boolean().
is_stopping(Pid) ->
    case callsign_tree:parent(Pid) of
        Parent when is_pid(Parent), node(Parent) =:= node() ->
            has_asked(Parent) orelse is_stopping(Parent);
        _None ->
            false
    end.

has_asked(Pid) ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} -> lists:keymember(?STOPPING, 1, Dictionary);
        undefined -> false
    end.

%% A child that traps exits obeys only its parent, and only after its init.
interrupt(Starter) ->
    exit(Starter, shutdown),
    Children = callsign_tree:children(Starter),
    Plain = [Child || Child <- Children, process_info(Child, trap_exit) =:= {trap_exit, false}],
    lists:foreach(fun ask_to_stop/1, Plain).

-spec init(pid(), callsign:name(), map()) -> no_return().
init(Owner, Name, Spec) ->
    exit({shutdown, run(Owner, Name, Spec)}).

-spec run(pid(), callsign:name(), map()) -> outcome().
run(Owner, Name, Spec) ->
    Request = callsign_holders:reserve(Name, maps:get(type, Spec, worker), shutdown_of(Spec)),
    case gen_server:receive_response(Request, infinity) of
        {reply, {ok, granted}} ->
            process_flag(trap_exit, true),
            on_start(start_child(Spec), Owner, Name, Spec);
        _Failure ->
            unavailable
    end.

start_child(#{start := {Module, Function, Arguments}}) ->
    try apply(Module, Function, Arguments) of
        {ok, Child} when is_pid(Child) -> {ok, Child};
        {ok, Child, _Info} when is_pid(Child) -> {ok, Child};
        ignore -> ignore;
        {error, Reason} -> {error, Reason};
        Other -> {error, {bad_return, Other}}
    catch
        exit:Reason -> {error, Reason};
        _:Reason:Stack -> {error, {Reason, Stack}}
    end.

on_start({ok, Child}, Owner, Name, Spec) when node(Child) =:= node() ->
    link(Child),
    case give_name(Name, Child) of
        ok ->
            callsign_holders:started(Name),
            Owner ! {started, self(), Child},
            supervise(Owner, Child, Name, Spec);
        Outcome ->
            stop_child(Child, Name, Spec),
            %% A process outside of the tree may have taken the name.
            callsign_holders:started(Name),
            Outcome
    end;
%% The start function has linked to a copy on another node, which is about to stop.
on_start({ok, Remote}, _Owner, _Name, _Spec) ->
    unlink(Remote),
    retry;
%% This node leaves the name to the others.
on_start(ignore, _Owner, Name, _Spec) ->
    _ = callsign_holders:cancel(Name),
    ignore;
on_start({error, Reason}, _Owner, Name, _Spec) ->
    %% A loss that has caused the failure kills this process during the call.
    Holder = callsign_holders:holder(Name),
    case root_cause(Reason) of
        {callsign, _} -> retry;
        {already_started, Pid} when node(Pid) =/= node() -> retry;
        {already_started, Pid} when Holder =:= {ok, Pid} -> retry;
        _ -> {exited, Reason}
    end.

root_cause({shutdown, {failed_to_start_child, _Id, Reason}}) -> root_cause(Reason);
root_cause({'EXIT', Reason}) -> Reason;
root_cause(Reason) -> Reason.

%% The name must end with the child, so no other process may have it.
give_name(Name, Child) ->
    Holder = callsign_holders:holder(Name),
    IsAlive = is_process_alive(Child),
    case Holder of
        _ when not IsAlive -> ok;
        {ok, Child} -> ok;
        {ok, Pid} when Pid =:= self() -> adopt(Name, Child);
        {ok, _Other} -> {exited, {not_registered, Name}};
        {error, _} -> retry
    end.

adopt(Name, Child) ->
    Deadline = callsign_clock:now() + callsign_config:get(timeout_ms),
    case callsign_holders:adopt(Name, Child, Deadline) of
        {ok, granted} -> ok;
        {ok, taken} -> give_name(Name, Child);
        {error, _} -> retry
    end.

supervise(Owner, Child, Name, Spec) ->
    receive
        {'EXIT', Child, Reason} ->
            on_exit(Child, Reason);
        {'EXIT', Owner, Reason} ->
            stop_child(Child, Name, Spec),
            {exited, Reason};
        {?MODULE, hand_over} ->
            %% The tree may have grown during the rest of the start.
            callsign_tree:pin(Name, callsign_tree:members([self()])),
            put(?STOPPING, true),
            ask_to_stop(Child),
            supervise(Owner, Child, Name, Spec);
        _Other ->
            supervise(Owner, Child, Name, Spec)
    end.

%% An outage is no crash, as during the start.
on_exit(_Child, {callsign, {Kind, _Cause}}) when Kind =:= unavailable; Kind =:= unknown ->
    retry;
%% The child may have been handed over, or have lost another name than that of the singleton.
on_exit(Child, Reason) ->
    case callsign_holders:why_killed(Child) of
        {ok, undefined} -> {exited, Reason};
        _Lost -> retry
    end.

%% callsign_holders sees the exit too, but the application may stop before it gets to that.
stop_child(Child, Name, Spec) ->
    put(?STOPPING, true),
    Turn = {Name, self()},
    case shut_down(Child, shutdown_of(Spec), fun ask_to_stop/1, Turn) of
        {exited, noproc} -> ok;
        {exited, Reason} -> note(fun(Key) -> callsign_endings:note_exit(Key, Reason) end, Turn);
        killed -> ok
    end.

ask_to_stop(Pid) ->
    exit(Pid, shutdown).

shutdown_of(#{shutdown := Shutdown}) -> Shutdown;
shutdown_of(#{type := supervisor}) -> infinity;
shutdown_of(#{}) -> 5000.

shut_down(Pid, brutal_kill, _Ask, Turn) ->
    note(fun callsign_endings:note_stop/1, Turn),
    callsign_tree:kill(Pid),
    killed;
shut_down(Pid, Timeout, Ask, Turn) ->
    note(fun callsign_endings:note_request/1, Turn),
    Monitor = monitor(process, Pid),
    Ask(Pid),
    receive
        {'DOWN', Monitor, process, Pid, Reason} -> {exited, Reason}
    after Timeout ->
        note(fun callsign_endings:note_overdue/1, Turn),
        callsign_tree:kill(Pid),
        killed
    end.

%% A starter that only waits has no ending.
note(Note, {Name, Starter}) ->
    case callsign_tree:starter(Name) of
        Starter ->
            _ = Note(callsign_codec:key(Name)),
            ok;
        _ ->
            ok
    end.
