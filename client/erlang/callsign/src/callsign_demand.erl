%% @private
%% Starts processes on demand. A caller first waits until its name is free, so that a dead holder
%% does not block the supervisor.
%%
%% The starts then queue here, and each supervisor gets one at a time. So it can still be stopped
%% during a burst, and an outage fails the whole queue after one timeout.
-module(callsign_demand).
-behaviour(gen_server).

-export([start_link/0, whereis_or_start/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% A start is repeated if it loses to a process that does not hold the name afterwards.
-define(ATTEMPTS, 20).

-type child() :: map() | [term()].

-record(start, {name :: callsign:name(), child :: child(), from :: gen_server:from()}).

-record(line, {
    %% Has start_child/2 and terminate_child/2 for this supervisor.
    module = unknown :: module(),
    %% The first one is running.
    starts = queue:new() :: queue:queue(#start{})
}).

-type state() :: #{Supervisor :: pid() => #line{}}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec whereis_or_start(callsign:name(), callsign:supervisor(), callsign:child() | [term()]) ->
    {ok, pid()} | ignore | {error, term()}.
whereis_or_start(Name, Supervisor, Child) ->
    attempt(Name, Supervisor, Child, ?ATTEMPTS).

attempt(Name, Supervisor, Child, Attempts) ->
    case callsign_names:await_holder(Name) of
        undefined -> start(Name, Supervisor, Child, Attempts - 1);
        Pid -> {ok, Pid}
    end.

start(Name, Supervisor, Child, Attempts) ->
    case call({resolve(Supervisor), Name, temporary(Name, Child)}) of
        {error, {already_started, _}} when Attempts > 0 ->
            attempt(Name, Supervisor, Child, Attempts);
        {error, {callsign, _} = Failure} ->
            exit(Failure);
        {raised, Class, Reason, Stack} ->
            erlang:raise(Class, Reason, Stack);
        Result ->
            Result
    end.

call(Request) ->
    try
        gen_server:call(?MODULE, Request, infinity)
    catch
        exit:_ -> exit({callsign, not_started})
    end.

resolve(undefined) -> exit(noproc);
resolve(Pid) when is_pid(Pid), node(Pid) =:= node() -> Pid;
resolve(Name) when is_atom(Name) -> resolve(whereis(Name));
resolve({global, Name}) -> resolve(global:whereis_name(Name));
resolve({via, Module, Name}) -> resolve(Module:whereis_name(Name));
resolve(_Other) -> error(badarg).

%% An outage kills all children. Their restarts would fail, and end the supervisor.
temporary(_Name, Arguments) when is_list(Arguments) ->
    Arguments;
temporary(Name, #{} = Spec) ->
    Spec#{id => Name, restart => temporary};
temporary(Name, {_Id, Start, _Restart, Shutdown, Type, Modules}) ->
    temporary(Name, #{start => Start, shutdown => Shutdown, type => Type, modules => Modules});
temporary(Name, {Module, Argument}) ->
    temporary(Name, Module:child_spec(Argument));
temporary(Name, Module) when is_atom(Module) ->
    temporary(Name, {Module, []}).

-spec init([]) -> {ok, state()}.
init([]) ->
    ok = callsign_names:init(),
    {ok, #{}}.

-spec handle_call({pid(), callsign:name(), child()}, gen_server:from(), state()) ->
    {noreply, state()}.
handle_call({Supervisor, _, _} = Request, From, Lines) when not is_map_key(Supervisor, Lines) ->
    _ = monitor(process, Supervisor),
    handle_call(Request, From, Lines#{Supervisor => #line{}});
handle_call({Supervisor, Name, Child}, From, Lines) ->
    #{Supervisor := #line{starts = Earlier} = Line0} = Lines,
    Line = Line0#line{starts = queue:in(#start{name = Name, child = Child, from = From}, Earlier)},
    case queue:is_empty(Earlier) of
        true -> run_first(Supervisor, Line);
        false -> ok
    end,
    {noreply, Lines#{Supervisor := Line}}.

-spec handle_cast({pid(), #start{}, {module(), term()}}, state()) -> {noreply, state()}.
handle_cast({Supervisor, Start, {Module, Result}}, Lines) ->
    #line{starts = Starts} = maps:get(Supervisor, Lines, #line{}),
    case queue:peek(Starts) of
        {value, Start} ->
            Line = #line{module = Module, starts = settle(Result, Starts)},
            run_first(Supervisor, Line),
            {noreply, Lines#{Supervisor := Line}};
        _SupervisorHasEnded ->
            {noreply, Lines}
    end.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({'DOWN', _Monitor, process, Supervisor, _Reason}, Lines) ->
    {#line{starts = Starts}, Others} = maps:take(Supervisor, Lines),
    reply(queue:to_list(Starts), {raised, exit, noproc, []}),
    {noreply, Others};
handle_info(_Other, Lines) ->
    {noreply, Lines}.

settle({error, {callsign, {unavailable, _}}} = Outage, Starts) ->
    reply(queue:to_list(Starts), Outage),
    queue:new();
settle(Result, Starts) ->
    reply([queue:get(Starts)], Result),
    queue:drop(Starts).

reply(Starts, Result) ->
    lists:foreach(fun(#start{from = From}) -> gen_server:reply(From, Result) end, Starts).

run_first(Supervisor, #line{module = Module, starts = Starts}) ->
    case queue:peek(Starts) of
        {value, Start} ->
            _ = proc_lib:spawn_link(fun() ->
                gen_server:cast(?MODULE, {Supervisor, Start, run(Module, Supervisor, Start)})
            end),
            ok;
        empty ->
            ok
    end.

run(Known, Supervisor, Start) ->
    try
        Module = module_of(Supervisor, Known),
        {Module, start_child(Module, Supervisor, Start)}
    catch
        Class:Reason:Stack -> {Known, {raised, Class, Reason, Stack}}
    end.

%% Elixir's DynamicSupervisor crashes on the requests of the module supervisor.
module_of(Supervisor, unknown) ->
    case sys:get_state(Supervisor, infinity) of
        #{'__struct__' := Module} -> Module;
        _ -> supervisor
    end;
module_of(_Supervisor, Module) ->
    Module.

%% The caller has found the name free. OTP's own lookup would block the supervisor for a round trip.
start_child(Module, Supervisor, #start{name = Name, child = Child} = Start) ->
    StartChild = fun() -> Module:start_child(Supervisor, Child) end,
    case callsign_names:presume_free(Name, Supervisor, StartChild) of
        {ok, undefined} -> check_ignored(Start);
        {ok, Pid} -> check_registered(Pid, Module, Supervisor, Start);
        {ok, Pid, _Info} -> check_registered(Pid, Module, Supervisor, Start);
        ignore -> check_ignored(Start);
        {error, Reason} -> {error, unwrap(Reason)}
    end.

%% Many children turn `already_started' into `ignore'. The next start waits for this lookup, which
%% could otherwise find a process whose init/1 is about to return `ignore' too.
check_ignored(#start{name = Name}) ->
    try callsign_names:find(Name) of
        undefined -> ignore;
        Pid -> {error, {already_started, Pid}}
    catch
        exit:{callsign, _} = Failure -> {error, Failure}
    end.

%% Each call would start another copy of a child without the name.
check_registered(Pid, _Module, _Supervisor, _Start) when node(Pid) =/= node() ->
    {error, {already_started, Pid}};
check_registered(Pid, Module, Supervisor, #start{name = Name, child = Child}) ->
    IsHolder = callsign_holders:holder(Name) =:= {ok, Pid},
    case IsHolder orelse not is_process_alive(Pid) of
        true ->
            {ok, Pid};
        false ->
            _ = Module:terminate_child(Supervisor, child_id(Module, Child, Pid)),
            {error, {not_registered, Name}}
    end.

child_id(supervisor, #{id := Id}, _Pid) -> Id;
child_id(_Module, _Child, Pid) -> Pid.

%% Each kind of supervisor wraps the reason differently.
unwrap({Reason, Record}) when element(1, Record) =:= child -> unwrap(Reason);
unwrap({'EXIT', Reason}) -> Reason;
unwrap(Reason) -> Reason.
