%% @private
%% Stands in a supervisor for a child that runs on one node at a time. Waits in the queue of the
%% name, starts the child, and exits when the child does. So the supervisor's restart rules apply to
%% crashes. If the child only loses its name, this process waits in the queue again.
-module(callsign_singleton).
-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(RETRY_MS, 100).

-record(state, {
    name :: callsign:name(),
    spec :: map(),
    stage = pausing :: pausing | {waiting, gen_server:request_id()} | {running, pid()}
}).

-spec start_link(callsign:name(), map()) -> gen_server:start_ret().
start_link(Name, Spec) ->
    gen_server:start_link(?MODULE, {Name, Spec}, []).

-spec init({callsign:name(), map()}) -> {ok, #state{}} | {stop, term()}.
init({Name, Spec}) ->
    process_flag(trap_exit, true),
    case whereis(callsign_sup) of
        undefined -> {stop, {callsign, not_started}};
        _ -> {ok, wait(#state{name = Name, spec = Spec})}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, call_by_name}, #state{}}.
handle_call(_Request, _From, State) ->
    {reply, {error, call_by_name}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(retry, #state{stage = pausing} = State) ->
    {noreply, wait(State)};
handle_info({'EXIT', Child, Reason}, #state{stage = {running, Child}} = State) ->
    on_exit(Reason, State#state{stage = pausing});
handle_info(Message, #state{stage = {waiting, Request}} = State) ->
    case gen_server:check_response(Message, Request) of
        {reply, {ok, granted}} -> start_child(State#state{stage = pausing});
        no_reply -> {noreply, State};
        _Failure -> pause(State)
    end;
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{stage = {running, Child}, spec = Spec}) ->
    stop_child(Child, shutdown_of(Spec));
terminate(_Reason, _State) ->
    ok.

wait(#state{name = Name} = State) ->
    State#state{stage = {waiting, callsign_holders:reserve(Name)}}.

pause(State) ->
    _ = erlang:send_after(?RETRY_MS, self(), retry),
    {noreply, State#state{stage = pausing}}.

start_child(#state{spec = #{start := {Module, Function, Arguments}}} = State) ->
    try apply(Module, Function, Arguments) of
        {ok, Child} -> check_registered(Child, State);
        {ok, Child, _Info} -> check_registered(Child, State);
        ignore -> withdraw(State);
        {error, Reason} -> on_start_failure(Reason, State)
    catch
        exit:{callsign, _} -> pause(State)
    end.

%% A child without the name would not be killed when the lease ends.
check_registered(Child, #state{name = Name} = State) ->
    IsHolder = callsign_holders:holder(Name) =:= {ok, Child},
    Running = State#state{stage = {running, Child}},
    case IsHolder orelse not is_process_alive(Child) of
        true -> {noreply, Running};
        false -> {stop, {not_registered, Name}, Running}
    end.

%% This node leaves the name to the others.
withdraw(#state{name = Name} = State) ->
    _ = callsign_holders:cancel(Name),
    {noreply, State}.

on_start_failure({callsign, _}, State) ->
    pause(State);
on_start_failure({already_started, _} = Reason, #state{name = Name} = State) ->
    %% If the reservation is untouched, the child uses another name.
    case callsign_holders:holder(Name) of
        {ok, Pid} when Pid =:= self() -> {stop, Reason, State};
        _ -> pause(State)
    end;
on_start_failure(Reason, State) ->
    on_exit(Reason, State).

on_exit(killed, #state{name = Name} = State) ->
    case callsign_holders:holder(Name) of
        {ok, Pid} when is_pid(Pid) -> {stop, killed, State};
        _ -> pause(State)
    end;
on_exit(Reason, State) ->
    {stop, Reason, State}.

shutdown_of(#{shutdown := Shutdown}) -> Shutdown;
shutdown_of(#{type := supervisor}) -> infinity;
shutdown_of(#{}) -> 5000.

stop_child(Child, brutal_kill) ->
    callsign_tree:kill(Child);
stop_child(Child, Timeout) ->
    Monitor = monitor(process, Child),
    exit(Child, shutdown),
    receive
        {'DOWN', Monitor, process, Child, _} -> ok
    after Timeout -> callsign_tree:kill(Child)
    end.
