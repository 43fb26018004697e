%% @private
%% Stands in a supervisor for a child that runs on one node at a time. A callsign_starter waits for
%% the name and runs the child. This process exits when the child does, so the supervisor's restart
%% rules apply to crashes. If the child only loses its name, a new starter waits again.
%%
%% It responds to the calls with which release_handler finds, stops and restarts the children of a
%% supervisor.
%%
%% The persistent term of this module is the time until which starts are hurried.
-module(callsign_singleton).
-behaviour(gen_server).

-export([start_link/2, request/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(RETRY_MS, 100).
%% How long a start tries to reach the cluster, usually and in a hurry.
-define(REACH_MS, 5000).
-define(BRIEF_MS, 100).
%% Starts are hurried for this time after one has given up, so that an outage or a netsplit delays
%% a supervisor once, and not for each singleton.
-define(HURRY_MS, 500).
%% A start that waits asks this often whether a pause or a drain withholds the name.
-define(PAUSE_CHECK_MS, 1000).

-record(state, {
    name :: callsign:name(),
    spec :: map(),
    starter = none :: pid() | none | terminated,
    child = undefined :: pid() | undefined,
    %% The start lasts as long as this process, which looks for a holder on another node.
    scout :: pid()
}).

%% Returns when the child can be called, here or on another node, or when waiting is of no use.
-spec start_link(callsign:name(), map()) -> gen_server:start_ret().
start_link(Name, Spec) ->
    case gen_server:start_link(?MODULE, {self(), Name, Spec}, []) of
        {ok, Pid} ->
            receive
                {?MODULE, Pid, Scout, Timeout} -> await(Scout, Timeout)
            end,
            {ok, Pid};
        Failure ->
            Failure
    end.

%% This runs in the supervisor, which must get to a request to stop.
await(Scout, Timeout) ->
    Monitor = monitor(process, Scout),
    {parent, Parent} = process_info(self(), parent),
    _ =
        receive
            {'DOWN', Monitor, process, Scout, _} -> ok;
            {'EXIT', Parent, _} = Stop -> self() ! Stop;
            {system, _From, {terminate, _}} = Stop -> self() ! Stop
        after Timeout -> give_up()
        end,
    demonitor(Monitor, [flush]),
    exit(Scout, shutdown).

-spec init({pid(), callsign:name(), map()}) -> {ok, #state{}} | {stop, term()}.
init({Supervisor, Name, Spec}) ->
    process_flag(trap_exit, true),
    case whereis(callsign_sup) of
        undefined ->
            {stop, {callsign, not_started}};
        _ ->
            Scout = spawn_link(fun() -> scout(Name) end),
            Timeout = callsign_config:get(ttl_ms) + callsign_config:get(timeout_ms),
            Supervisor ! {?MODULE, self(), Scout, Timeout},
            {ok, queue(#state{name = Name, spec = Spec, scout = Scout})}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(which_children, _From, State) ->
    {reply, [describe_child(State)], State};
handle_call(count_children, _From, State) ->
    {_Id, Child, Type, _Modules} = describe_child(State),
    Types = [{supervisors, count(Type =:= supervisor)}, {workers, count(Type =:= worker)}],
    {reply, [{specs, 1}, {active, count(is_pid(Child))} | Types], State};
handle_call({terminate_child, Id}, _From, #state{spec = #{id := Id}} = State) ->
    terminate(shutdown, State),
    {reply, ok, State#state{starter = terminated, child = undefined}};
handle_call({restart_child, Id}, _From, #state{spec = #{id := Id}} = State) ->
    case State#state.starter of
        terminated -> {reply, {ok, undefined}, queue(State)};
        _ -> {reply, {error, running}, State}
    end;
handle_call(_Request, _From, State) ->
    {reply, {error, call_by_name}, State}.

describe_child(#state{spec = #{id := Id, start := {Module, _, _}} = Spec, child = Child}) ->
    {Id, Child, maps:get(type, Spec, worker), maps:get(modules, Spec, [Module])}.

count(true) -> 1;
count(false) -> 0.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(retry, #state{starter = none} = State) ->
    {noreply, queue(State)};
handle_info({started, Starter, Child}, #state{starter = Starter} = State) ->
    end_start(State),
    {noreply, State#state{child = Child}};
handle_info({'EXIT', Starter, Reason}, #state{starter = Starter} = State) ->
    on_exit(Reason, State#state{starter = none, child = undefined});
handle_info(_Other, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, #state{name = Name, starter = Starter, spec = Spec} = State) ->
    end_start(State),
    case is_pid(Starter) of
        true -> callsign_starter:stop(Starter, Name, Spec);
        false -> ok
    end.

queue(#state{name = Name, spec = Spec} = State) ->
    State#state{starter = callsign_starter:start_link(Name, Spec)}.

on_exit(Reason, State) when Reason =:= killed; Reason =:= {shutdown, retry} ->
    _ = erlang:send_after(?RETRY_MS, self(), retry),
    {noreply, State};
on_exit({shutdown, unavailable}, State) ->
    end_start(State),
    on_exit({shutdown, retry}, State);
on_exit({shutdown, ignore}, State) ->
    end_start(State),
    {noreply, State};
on_exit({shutdown, {exited, Reason}}, State) ->
    {stop, Reason, State};
on_exit(Reason, State) ->
    {stop, Reason, State}.

end_start(#state{scout = Scout}) ->
    exit(Scout, shutdown).

give_up() ->
    persistent_term:put(?MODULE, callsign_clock:now() + ?HURRY_MS).

%% A second process ends the scout if the name is withheld. So a replica that cannot tell that
%% delays nothing.
scout(Name) ->
    Watcher = spawn_link(fun() -> watch_pause(callsign_codec:key(Name), ?RETRY_MS) end),
    case callsign_clock:left(persistent_term:get(?MODULE, callsign_clock:now())) of
        0 -> scout(Name, reach_ms(), patient);
        _ -> scout(Name, ?BRIEF_MS, hurried)
    end,
    exit(Watcher, shutdown).

%% A pause concerns one name, so it does not hurry other starts.
watch_pause(Key, DelayMs) ->
    timer:sleep(DelayMs),
    case callsign_config:get(mode) =:= cluster andalso read_singleton(Key) of
        %% A refusal, for example of the token, would be repeated.
        {ok, #{status := Status}} when Status >= 400, Status =< 404 ->
            ok;
        Result ->
            case is_withheld(Result) of
                true -> exit(shutdown);
                false -> watch_pause(Key, ?PAUSE_CHECK_MS)
            end
    end.

is_withheld({ok, #{body := #{<<"singletons">> := [#{<<"pause">> := _}]}}}) ->
    true;
is_withheld({ok, #{body := #{<<"singletons">> := Singletons, <<"drains">> := Drains}}}) ->
    IsFree = lists:all(fun(Item) -> not is_map_key(<<"holder">>, Item) end, Singletons),
    Hosts = [Host || #{<<"host">> := Host} <- Drains],
    IsFree andalso lists:member(callsign_codec:holder_host(), Hosts);
is_withheld(_Result) ->
    false.

read_singleton(Key) ->
    Deadline = callsign_clock:now() + reach_ms(),
    {Result, Client} = callsign_request:send(callsign_request:new(), request(Key), Deadline),
    _ = callsign_request:disconnect(Client),
    Result.

%% Reads what the cluster knows about a singleton.
-spec request(callsign_codec:key()) -> callsign_request:request().
request(Key) ->
    Env = integer_to_binary(callsign_config:get(env_id)),
    Target = ["/api/singletons?env_id=", Env, "&name=", callsign_codec:escape(Key)],
    #{target => Target, expect => any}.

reach_ms() ->
    min(?REACH_MS, callsign_config:get(timeout_ms)).

%% Unlike a lookup by name, this request has its own limit.
scout(Name, ReachMs, Pace) ->
    case callsign_lookup:entry(callsign_codec:key(Name), callsign_clock:now() + ReachMs) of
        {ok, _Entry} -> await_remote(Name, Pace);
        {error, _} -> give_up()
    end.

await_remote(Name, Pace) ->
    case examine_remote(Name, Pace) of
        alive ->
            ok;
        outage ->
            give_up();
        unreachable when Pace =:= hurried ->
            give_up();
        unreachable ->
            case await_lease(callsign_codec:key(Name)) of
                passed -> await_remote(Name, Pace);
                _RenewedOrOutage -> give_up()
            end;
        _NotYet ->
            timer:sleep(?RETRY_MS),
            await_remote(Name, Pace)
    end.

%% A holder that this node can never call counts as alive.
examine_remote(Name, Pace) ->
    try callsign_names:find(Name) of
        Local when Local =:= undefined; node(Local) =:= node() -> none;
        _Remote when node() =:= nonode@nohost -> alive;
        Remote -> probe(Remote, Pace)
    catch
        exit:{callsign, {foreign_holder, _}} -> alive;
        exit:{callsign, _} -> outage
    end.

%% Behind a firewall, each attempt to connect takes the whole time of a probe.
probe(Remote, Pace) ->
    case Pace =:= patient orelse lists:member(node(Remote), nodes(connected)) of
        true -> callsign_liveness:probe(Remote);
        false -> unreachable
    end.

%% Only the lease tells whether an unreachable holder is dead, and will pass the name on.
await_lease(Key) ->
    {Outcome, Client} = await_lease(Key, first, callsign_request:new()),
    _ = callsign_request:disconnect(Client),
    Outcome.

await_lease(Key, Before, Client0) ->
    timer:sleep(?RETRY_MS),
    {Lease, Client} = read_lease(Key, Client0),
    case {Before, Lease} of
        {_, outage} -> {outage, Client};
        {first, {_NodeId, _LeftMs}} -> await_lease(Key, Lease, Client);
        {{NodeId, OldMs}, {NodeId, LeftMs}} when LeftMs > OldMs -> {renewed, Client};
        {{NodeId, _}, {NodeId, _}} -> await_lease(Key, Lease, Client);
        _ -> {passed, Client}
    end.

%% An entry does not have the time that is left of its lease.
read_lease(Key, Client0) ->
    Deadline = callsign_clock:now() + reach_ms(),
    case callsign_lookup:entry(Key, Deadline) of
        {ok, #{<<"node_id">> := NodeId}} ->
            Get = #{target => ["/api/nodes/", integer_to_binary(NodeId)], expect => <<"ttl_ms">>},
            {Result, Client} = callsign_request:send(Client0, Get, Deadline),
            {to_lease(NodeId, Result), Client};
        {ok, none} ->
            {ended, Client0};
        {error, _} ->
            {outage, Client0}
    end.

to_lease(NodeId, {ok, #{body := #{<<"lease_left_ms">> := Ms}}}) when is_integer(Ms) -> {NodeId, Ms};
to_lease(_NodeId, {ok, _Down}) -> ended;
to_lease(_NodeId, {error, {refused, <<"node_not_found">>, _}}) -> ended;
to_lease(_NodeId, {error, _}) -> outage.
