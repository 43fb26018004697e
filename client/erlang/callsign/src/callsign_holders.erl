%% @private
%% The names of this node and their processes. Kills a holder when its lock is lost, or before the
%% proven time of the lease ends. This process never waits for the network.
%%
%% A name passes through these stages:
%%   asked     the acquire is queued, or waits in the cluster
%%   granted   the cluster has granted it, but work may not begin yet
%%   held      a process has it
%%   reserved  a singleton is starting a process for it
%%   vacant    its process has exited, and a supervisor may restart it
%% A registration takes a reserved or vacant name over, ahead of the waiters on other nodes.
%% From `reserved' on, the callsign_tree of a singleton runs, also while that registration is asked.
%%
%% After a move or pause, the child of a singleton stops in order. Its name stays `held' until it
%% exits, so its guarded writes work, and each loss still kills the tree.
-module(callsign_holders).
-behaviour(gen_server).

-export([start_link/0, register/3, unregister/1, token/1, holder/1]).
-export([reserve/3, started/1, cancel/1]).
-export([adopt/3, guard/1, why_killed/1, update/1, proven/2, failing/1, hold_off/0, stop_for/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(NO_CAUSE, {unavailable, <<"no replica has granted the name in time">>}).
%% As many as a node can have holders.
-define(KILLS_KEPT, 65536).
-define(CLOCK_POLL_MS, 1000).
%% Smaller jumps of the wall clock are ignored.
-define(JUMP_MS_MIN, 1000).
%% What a jump leaves for a proof. It may be a correction of the clock during an election.
-define(JUMP_GRACE_MS, 3000).
%% How long a dismissed singleton runs without the proof that it was only moved or paused.
-define(INQUIRY_MS, 1000).

-type time() :: callsign_clock:time().
-type ref() :: callsign_tickets:ref().
-type shutdown() :: timeout() | brutal_kill.
-type result(Value) :: {ok, Value} | {error, callsign:reason()}.

-record(name, {
    term :: callsign:name(),
    key :: callsign_codec:key(),
    stage = asked :: asked | granted | held | reserved | vacant,
    goal :: held | reserved,
    pid :: pid(),
    process_id = 0 :: non_neg_integer(),
    monitor :: reference() | undefined,
    from :: gen_server:from() | undefined,
    %% Whether the name becomes vacant when its process exits.
    awaits_restart = true :: boolean(),
    %% The results of token/1 and guard/1. They differ after adopt/3.
    token :: callsign:token() | undefined,
    guard = passing :: callsign:token() | passing,
    %% From the child specification of a singleton.
    type = worker :: worker | supervisor,
    shutdown = brutal_kill :: shutdown(),
    %% The pid is that of a callsign_inquiry.
    handover = none :: none | {inquiring | stopping, pid()}
}).

-record(state, {
    names = #{} :: #{ref() => #name{}},
    refs = #{} :: #{callsign_codec:key() => ref()},
    %% Holders are killed at this time. It is a tenth of the ttl before the proven time ends.
    stop_at :: time(),
    %% Work may begin between these times.
    begin_from :: time(),
    begin_until :: time(),
    %% When the cluster last granted a name, or reported one as taken.
    decided_at :: time(),
    %% How far the wall clock was ahead at most, and when its last jump was noticed.
    wall_lead :: integer(),
    jumped_at :: time(),
    kills = callsign_recent:new(?KILLS_KEPT) :: callsign_recent:recent(pid(), callsign:loss()),
    cause = ?NO_CAUSE :: callsign:reason()
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% `taken' is also the result if another attempt may succeed soon.
-spec register(callsign:name(), pid(), time()) -> result(granted | taken).
register(Term, Pid, Deadline) ->
    Name = #name{term = Term, key = callsign_codec:key(Term), goal = held, pid = Pid},
    call({ask, Name, Deadline}).

%% Queues the caller for the name. The response is like the result of register/3.
-spec reserve(callsign:name(), worker | supervisor, shutdown()) -> gen_server:request_id().
reserve(Term, Type, Shutdown) ->
    Name = #name{term = Term, key = callsign_codec:key(Term), goal = reserved, pid = self()},
    gen_server:send_request(?MODULE, {ask, Name#name{type = Type, shutdown = Shutdown}, infinity}).

%% The start for which the caller has reserved the name is over.
-spec started(callsign:name()) -> ok.
started(Term) ->
    gen_server:cast(?MODULE, {started, callsign_codec:key(Term), self()}).

%% Passes the caller's reservation to a process that runs already. token/1 continues to return the
%% token of the reservation, which the process may have used.
-spec adopt(callsign:name(), pid(), time()) -> result(granted | taken).
adopt(Term, Pid, Deadline) ->
    Name = #name{term = Term, key = callsign_codec:key(Term), goal = held, pid = Pid},
    case token(Term) of
        {ok, Token} -> call({ask, Name#name{token = Token}, Deadline});
        {error, Reason} -> {error, Reason}
    end.

%% Gives a reservation up.
-spec cancel(callsign:name()) -> ok | {error, callsign:reason()}.
cancel(Term) ->
    call({cancel, callsign_codec:key(Term)}).

%% Returns when the cluster has released the name, unless a singleton unregisters itself.
-spec unregister(callsign:name()) -> ok | {error, callsign:reason()}.
unregister(Term) ->
    case call({unregister, callsign_codec:key(Term), callsign_tree:starter_above(Term)}) of
        ok -> callsign_lease:await_releases();
        {error, Reason} -> {error, Reason}
    end.

-spec token(callsign:name()) -> result(callsign:token()).
token(Term) ->
    case own(Term) of
        {ok, #name{token = undefined}} -> {error, not_holder};
        {ok, #name{token = Token}} -> {ok, Token};
        {error, Reason} -> {error, Reason}
    end.

%% The token that the lock has in the cluster. It is `passing' while the child of a singleton takes
%% the reservation over.
-spec guard(callsign:name()) -> result(callsign:token() | passing).
guard(Term) ->
    case own(Term) of
        {ok, #name{guard = Guard}} -> {ok, Guard};
        {error, Reason} -> {error, Reason}
    end.

own(Term) ->
    call({own, callsign_codec:key(Term), callsign_tree:starter_above(Term)}).

%% The process for which this node has the lock, even if it has just exited.
-spec holder(callsign:name()) -> result(pid() | none).
holder(Term) ->
    call({holder, callsign_codec:key(Term)}).

-spec why_killed(pid()) -> result(callsign:loss() | undefined).
why_killed(Pid) ->
    call({why_killed, Pid}).

call(Request) ->
    try
        gen_server:call(?MODULE, Request, infinity)
    catch
        exit:_ -> {error, not_started}
    end.

%% Returns when the holders of lost locks have stopped.
-spec update([callsign_tickets:event()]) -> ok.
update(Events) ->
    gen_server:call(?MODULE, {update, Events}, infinity).

%% All locks that were not reported as lost are valid for `Ttl' from the time `Sent'.
-spec proven(time(), pos_integer()) -> ok.
proven(Sent, Ttl) ->
    gen_server:cast(?MODULE, {proven, Sent + Ttl, Ttl}).

%% Sets the reason for registrations that time out.
-spec failing(callsign:reason()) -> ok.
failing(Reason) ->
    gen_server:cast(?MODULE, {failing, Reason}).

%% No work begins for one ttl.
-spec hold_off() -> ok.
hold_off() ->
    gen_server:cast(?MODULE, hold_off).

%% Kills all holders, and then calls `Move', which must not block. No work begins for one ttl after
%% that, which outlasts each proof from the former cluster.
-spec stop_for(fun(() -> ok)) -> ok.
stop_for(Move) ->
    gen_server:call(?MODULE, {stop_for, Move}, infinity).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(priority, high),
    callsign_table:kill_holders(),
    callsign_endings:clear(),
    Now = callsign_clock:now(),
    {_, Lead} = callsign_clock:wall_lead(),
    send_at(Now + ?CLOCK_POLL_MS, poll_clock),
    {ok, #state{
        stop_at = Now,
        begin_from = Now,
        begin_until = Now,
        decided_at = Now,
        wall_lead = Lead,
        jumped_at = Now
    }}.

-spec handle_call(tuple(), gen_server:from(), #state{}) ->
    {reply, term(), #state{}} | {noreply, #state{}}.
handle_call({ask, #name{key = Key, pid = Pid} = Asked, Deadline}, From, State) ->
    Name = Asked#name{from = From},
    case find(Key, State) of
        none when Name#name.goal =:= reserved -> {noreply, ask(Name, queue, Deadline, State)};
        none -> {noreply, ask(Name, once, Deadline, State)};
        {Ref, Old} ->
            case is_free_for(Name#name.goal, Pid, Old) of
                true ->
                    Heir = inherit(Name, Old),
                    {noreply, ask(Heir, {replace, Ref}, Deadline, forget(Ref, State))};
                false ->
                    {reply, {ok, taken}, State}
            end
    end;
handle_call({cancel, Key}, _From, State) ->
    case find(Key, State) of
        {Ref, #name{stage = reserved}} -> {reply, ok, release(Ref, State)};
        _ -> {reply, ok, State}
    end;
handle_call({unregister, Key, Starter}, _From, State) ->
    case find(Key, State) of
        {Ref, #name{stage = held} = Name} -> {reply, ok, on_unregister(Ref, Name, Starter, State)};
        _ -> {reply, ok, State}
    end;
handle_call({own, Key, Starter}, {Pid, _}, State) ->
    HasTime = callsign_clock:left(State#state.stop_at) > 0,
    case find(Key, State) of
        {_, #name{stage = held, pid = Pid}} when not HasTime -> {noreply, expire(State)};
        {_, #name{stage = held, pid = Pid} = Name} -> {reply, {ok, Name}, State};
        {_, Name} when is_pid(Starter), HasTime -> {reply, name_of_tree(Starter, Name), State};
        _ when is_pid(Starter) -> {reply, {error, not_holder}, expire(State)};
        _ -> {reply, {error, not_holder}, State}
    end;
handle_call({holder, Key}, _From, State) ->
    case find(Key, State) of
        {_, #name{pid = Pid}} -> {reply, {ok, Pid}, State};
        none -> {reply, {ok, none}, State}
    end;
handle_call({why_killed, Pid}, _From, #state{kills = Kills} = State) ->
    {reply, {ok, callsign_recent:get(Pid, Kills, undefined)}, State};
handle_call({stop_for, Move}, _From, State0) ->
    State = expire(State0#state{stop_at = callsign_clock:now()}),
    Move(),
    callsign_lease:hurry(),
    {reply, ok, hold_off(<<"the node has moved to another cluster less than one ttl ago">>, State)};
handle_call({update, Events}, _From, State0) ->
    Lost = lists:flatmap(fun(Event) -> losses(Event, State0#state.names) end, Events),
    State = lose(Lost, notice_jump(State0)),
    Current = [Event || {Ref, _} = Event <- Events, is_map_key(Ref, State#state.names)],
    {reply, ok, lists:foldl(fun on_event/2, note_progress(Current, State), Current)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({proven, Deadline, Ttl}, State) when Deadline - Ttl < State#state.jumped_at ->
    {noreply, stop_by(Deadline - Ttl div 10, State)};
handle_cast({proven, Deadline, Ttl}, State0) ->
    StopAt = Deadline - Ttl div 10,
    send_at(StopAt, expire),
    State = (expire(State0))#state{stop_at = StopAt, begin_until = Deadline - Ttl div 2},
    {noreply, hand_out_granted(State)};
handle_cast({started, Key, Starter}, State) ->
    case find(Key, State) of
        {_Ref, #name{stage = held} = Name} -> report_start(Name, Starter);
        _ -> ok
    end,
    {noreply, State};
handle_cast({failing, Reason}, State) ->
    {noreply, State#state{cause = Reason}};
handle_cast(hold_off, State) ->
    {noreply, hold_off(<<"the cluster was restored or rebuilt less than one ttl ago">>, State)}.

hold_off(Cause, State) ->
    From = callsign_clock:now() + callsign_config:get(ttl_ms),
    send_at(From, hand_out),
    State#state{begin_from = From, cause = {unavailable, Cause}}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(expire, State) ->
    {noreply, expire(State)};
handle_info(poll_clock, State) ->
    send_at(callsign_clock:now() + ?CLOCK_POLL_MS, poll_clock),
    {noreply, notice_jump(State)};
handle_info(hand_out, State) ->
    {noreply, hand_out_granted(State)};
handle_info({{down, Ref}, _, process, _, Reason}, #state{names = Names} = State) ->
    note_exit(maps:find(Ref, Names), Reason),
    case Names of
        #{Ref := #name{handover = {_, _}, term = Term, pid = Pid}} ->
            %% No process of the tree may outlive the release.
            callsign_table:kill_holders([{Term, Pid}], [Term]),
            {noreply, release(Ref, State)};
        #{Ref := #name{awaits_restart = false}} ->
            {noreply, release(Ref, State)};
        #{Ref := #name{from = undefined} = Name} ->
            send_at(callsign_clock:now() + callsign_config:get(restart_ms), {unused, Ref}),
            {noreply, store(Ref, Name#name{stage = vacant}, State)};
        #{Ref := _} ->
            %% As with global, a dead process can be registered, and the name ends immediately.
            {noreply, drop(Ref, {ok, granted}, State)};
        #{} ->
            {noreply, State}
    end;
handle_info({unused, Ref}, #state{names = Names} = State) when is_map_key(Ref, Names) ->
    {noreply, release(Ref, State)};
handle_info({late, Ref}, #state{names = Names} = State) ->
    case Names of
        #{Ref := #name{from = {_, _}, stage = Stage}} -> {noreply, on_late(Ref, Stage, State)};
        #{} -> {noreply, State}
    end;
handle_info({handover, Ref, News}, #state{names = Names} = State) when is_map_key(Ref, Names) ->
    {noreply, on_handover(News, Ref, map_get(Ref, Names), State)};
handle_info(_Other, State) ->
    {noreply, State}.

losses({Ref, {lost, Why}}, Names) when is_map_key(Ref, Names) ->
    [{Ref, Why}];
losses({Ref, dismissed}, Names) when is_map_key(Ref, Names) ->
    [{Ref, removed} || not needs_inquiry(map_get(Ref, Names))];
losses(_Event, _Names) ->
    [].

%% A child that does not have the name yet cannot have been called by it.
needs_inquiry(#name{handover = {_, _}}) -> true;
needs_inquiry(#name{stage = held} = Name) -> has_starter(Name);
needs_inquiry(#name{}) -> false.

stop_limit_ms(#name{shutdown = brutal_kill}) -> 0;
stop_limit_ms(#name{shutdown = infinity}) -> callsign_config:get(stop_timeout_ms);
stop_limit_ms(#name{shutdown = Ms}) -> min(Ms, callsign_config:get(stop_timeout_ms)).

has_starter(#name{term = Term}) ->
    Starter = callsign_tree:starter(Term),
    is_pid(Starter) andalso is_process_alive(Starter).

inquire(Ref, #name{term = Term, key = Key, pid = Pid, guard = Token} = Name, State) ->
    Holders = self(),
    Tell = fun(News) -> Holders ! {handover, Ref, News} end,
    Turn = #{
        name => Term,
        key => Key,
        token => Token,
        starter => callsign_tree:starter(Term),
        child => Pid,
        stop_ms => stop_limit_ms(Name)
    },
    Inquiry = callsign_inquiry:start(Turn, Tell),
    send_at(callsign_clock:now() + ?INQUIRY_MS, {handover, Ref, unanswered}),
    store(Ref, Name#name{handover = {inquiring, Inquiry}}, State).

on_handover({kept, Members}, Ref, #name{handover = {_, Inquiry}} = Name, State) ->
    #name{term = Term, key = Key, pid = Pid} = Name,
    callsign_tree:pin(Term, Members),
    callsign_endings:note_request(Key),
    callsign_starter:hand_over(callsign_tree:starter(Term)),
    send_at(callsign_clock:now() + stop_limit_ms(Name), {handover, Ref, overdue}),
    %% The starter asks for this cause, so that the exit counts for no supervisor.
    Kills = callsign_recent:put(Pid, removed, State#state.kills),
    store(Ref, Name#name{handover = {stopping, Inquiry}}, State#state{kills = Kills});
on_handover(unanswered, _Ref, #name{handover = {stopping, _}}, State) ->
    State;
on_handover(overdue, Ref, _Name, State) ->
    lose([{Ref, overdue}], State);
on_handover(News, Ref, _Name, State) when News =:= unanswered; News =:= removed ->
    lose([{Ref, removed}], State).

report_start(#name{term = Term, key = Key, pid = Pid, guard = Token}, Starter) ->
    case callsign_tree:starter(Term) =:= Starter andalso is_process_alive(Pid) of
        true -> callsign_starts:report(Key, Token);
        false -> ok
    end.

note_exit({ok, #name{key = Key}}, Reason) -> callsign_endings:note_exit(Key, Reason);
note_exit(error, _Reason) -> false.

note_loss(Ref, Why, #state{names = Names, stop_at = StopAt}) ->
    #{Ref := #name{key = Key}} = Names,
    Ttl = callsign_config:get(ttl_ms),
    case Why of
        removed -> callsign_endings:note_stop(Key);
        overdue -> callsign_endings:note_overdue(Key);
        _ -> callsign_endings:note_lapse(Key, StopAt + Ttl div 10 - Ttl)
    end.

%% A singleton never runs without its name. One that unregisters itself is not killed: OTP does that
%% after a failed init, whose result must reach the supervisor.
on_unregister(Ref, #name{term = Term} = Name, StarterOfCaller, State) ->
    Starter = callsign_tree:starter(Term),
    IsSingleton = Name#name.handover =/= none orelse has_starter(Name),
    if
        not IsSingleton -> release(Ref, State);
        Starter =:= StarterOfCaller -> store(Ref, Name#name{awaits_restart = false}, State);
        true -> lose([{Ref, removed}], State)
    end.

note_progress(Events, State) ->
    case lists:any(fun is_decision/1, Events) of
        true -> State#state{decided_at = callsign_clock:now()};
        false -> State
    end.

is_decision({_Ref, {granted, _Token}}) -> true;
is_decision({_Ref, Outcome}) -> Outcome =:= taken.

on_late(Ref, Stage, #state{cause = Cause} = State) ->
    Deadline = extended_deadline(Stage, State),
    case callsign_clock:left(Deadline) of
        0 ->
            note_loss(Ref, no_proof, State),
            drop(Ref, {error, Cause}, State);
        _ ->
            send_at(Deadline, {late, Ref}),
            State
    end.

%% Acquires are decided in order, so a queue that advances is no outage. After a restore, a grant
%% waits for former holders.
extended_deadline(asked, #state{decided_at = Time}) -> Time + callsign_config:get(timeout_ms);
extended_deadline(granted, #state{begin_from = Time}) -> Time + callsign_config:get(timeout_ms).

hand_out_granted(State) ->
    lists:foldl(fun hand_out/2, notice_jump(State), refs_in([granted], State)).

name_of_tree(Starter, #name{term = Term} = Name) ->
    case callsign_tree:starter(Term) of
        Starter -> {ok, Name};
        _ -> {error, not_holder}
    end.

is_free_for(_Goal, _Pid, #name{from = {_, _}}) -> false;
is_free_for(_Goal, _Pid, #name{handover = {_, _}}) -> false;
is_free_for(held, _Pid, #name{stage = reserved}) -> true;
is_free_for(reserved, Pid, #name{stage = reserved, pid = Pid}) -> true;
is_free_for(_Goal, _Pid, #name{pid = Holder}) -> not is_process_alive(Holder).

inherit(#name{goal = held} = Name, #name{shutdown = Shutdown}) -> Name#name{shutdown = Shutdown};
inherit(#name{goal = reserved} = Name, _Old) -> Name.

ask(#name{key = Key, pid = Pid} = Name, Mode, Deadline, #state{refs = Refs} = State) ->
    Ref = erlang:unique_integer([monotonic]),
    Id = process_id(Name),
    callsign_lease:acquire(Ref, {Key, Id}, Mode),
    send_at(Deadline, {late, Ref}),
    Monitor = monitor(process, Pid, [{tag, {down, Ref}}]),
    Asked = Name#name{process_id = Id, monitor = Monitor},
    store(Ref, Asked, State#state{refs = Refs#{Key => Ref}}).

process_id(#name{goal = held, pid = Pid}) -> callsign_codec:process_id(Pid);
process_id(#name{goal = reserved}) -> callsign_codec:reservation_id().

on_event({Ref, {granted, Token}}, #state{names = Names} = State) ->
    #{Ref := Name} = Names,
    hand_out(Ref, store(Ref, grant(Token, Name), State));
on_event({Ref, dismissed}, #state{names = Names} = State) ->
    case map_get(Ref, Names) of
        #name{handover = none} = Name -> inquire(Ref, Name, State);
        #name{} -> State
    end;
on_event({Ref, taken}, State) ->
    drop(Ref, {ok, taken}, State);
on_event({Ref, {error, Reason}}, State) ->
    drop(Ref, {error, Reason}, State).

grant(Token, #name{token = undefined} = Name) -> grant(Token, Name#name{token = Token});
grant(Token, Name) -> Name#name{stage = granted, guard = Token}.

hand_out(Ref, #state{names = Names, begin_from = From, begin_until = Until} = State) ->
    #{Ref := #name{goal = Goal} = Name} = Names,
    case callsign_clock:now() of
        Now when Now >= From, Now < Until ->
            callsign_table:put_local(Name#name.term, found_as(Name)),
            note_grant(Name),
            gen_server:reply(Name#name.from, {ok, granted}),
            store(Ref, Name#name{stage = Goal, from = undefined}, State#state{cause = ?NO_CAUSE});
        _ ->
            State
    end.

note_grant(#name{goal = reserved, key = Key, process_id = Id, guard = Token} = Name) ->
    callsign_tree:put(Name#name.term, Name#name.pid),
    callsign_endings:note_grant({reserved, Name#name.type}, {Key, Id}, Token),
    ok;
note_grant(#name{goal = held, key = Key, process_id = Id, guard = Token} = Name) ->
    IsOfSingleton = callsign_endings:note_grant(held, {Key, Id}, Token),
    %% A plain registration may follow a failed start, which must not remain in progress.
    case IsOfSingleton andalso not has_starter(Name) of
        true -> callsign_starts:report(Key, Token);
        false -> ok
    end.

has_tree(Ref, #state{names = Names}) ->
    #{Ref := #name{term = Term}} = Names,
    callsign_tree:starter(Term) =/= none.

%% The row of a reservation hides the former holder, which the mirror may still have.
found_as(#name{goal = held, pid = Pid}) -> Pid;
found_as(#name{goal = reserved}) -> undefined.

%% Only the wall clock reveals a pause of the machine in which Erlang's clock stood still.
notice_jump(#state{wall_lead = Former} = State) ->
    {AtLeast, AtMost} = callsign_clock:wall_lead(),
    on_jump(AtLeast - Former, State#state{wall_lead = AtMost}).

on_jump(Ms, State) when Ms < ?JUMP_MS_MIN ->
    State;
on_jump(Ms, #state{stop_at = StopAt} = State) ->
    Now = callsign_clock:now(),
    callsign_lease:hurry(),
    stop_by(max(StopAt - Ms, Now + ?JUMP_GRACE_MS), State#state{jumped_at = Now, begin_until = Now}).

stop_by(Time, #state{stop_at = StopAt} = State) ->
    send_at(Time, expire),
    State#state{stop_at = min(StopAt, Time)}.

expire(#state{stop_at = StopAt} = State) ->
    case callsign_clock:left(StopAt) of
        0 ->
            Starting = [Ref || Ref <- refs_in([asked, granted], State), has_tree(Ref, State)],
            Refs = Starting ++ refs_in([held, reserved, vacant], State),
            lose([{Ref, no_proof} || Ref <- Refs], State);
        _ ->
            State
    end.

lose(Losses, #state{names = Names} = State) ->
    lists:foreach(fun({Ref, Why}) -> note_loss(Ref, Why, State) end, Losses),
    Lost = [map_get(Ref, Names) || {Ref, _Why} <- Losses],
    Held = [Name || #name{stage = held} = Name <- Lost],
    Rows = [{Term, Pid} || #name{term = Term, pid = Pid} <- Held],
    callsign_table:kill_holders(Rows, [Term || #name{term = Term} <- Lost]),
    lists:foldl(fun end_lost/2, State, Losses).

end_lost({Ref, Why}, #state{names = Names, kills = Kills} = State) ->
    case map_get(Ref, Names) of
        #name{stage = held, pid = Pid, key = Key} ->
            callsign_log:killed(Pid, Key, Why),
            release(Ref, State#state{kills = callsign_recent:put(Pid, to_loss(Why), Kills)});
        #name{from = undefined} ->
            release(Ref, State);
        #name{} ->
            drop(Ref, {ok, taken}, State)
    end.

to_loss(overdue) -> removed;
to_loss(Why) -> Why.

%% Ends an attempt whose caller still waits.
drop(Ref, Reply, #state{names = Names} = State) ->
    #{Ref := #name{from = From, term = Term}} = Names,
    case Reply of
        {ok, granted} -> ok;
        _ -> callsign_tree:kill([Term], [])
    end,
    gen_server:reply(From, Reply),
    release(Ref, State).

release(Ref, #state{names = Names} = State0) ->
    #{Ref := #name{term = Term, key = Key}} = Names,
    callsign_endings:note_stop(Key),
    callsign_tree:delete(Term),
    State = forget(Ref, State0),
    callsign_lease:release(Ref),
    State.

forget(Ref, #state{names = Names0, refs = Refs} = State) ->
    {#name{term = Term, key = Key} = Name, Names} = maps:take(Ref, Names0),
    demonitor(Name#name.monitor),
    end_inquiry(Name),
    callsign_table:delete(Term, found_as(Name)),
    State#state{names = Names, refs = maps:remove(Key, Refs)}.

end_inquiry(#name{handover = {_, Inquiry}}) -> exit(Inquiry, kill);
end_inquiry(#name{handover = none}) -> true.

store(Ref, Name, #state{names = Names} = State) ->
    State#state{names = Names#{Ref => Name}}.

find(Key, #state{names = Names, refs = Refs}) ->
    case Refs of
        #{Key := Ref} -> {Ref, map_get(Ref, Names)};
        #{} -> none
    end.

refs_in(Stages, #state{names = Names}) ->
    [Ref || {Ref, #name{stage = Stage}} <- maps:to_list(Names), lists:member(Stage, Stages)].

send_at(infinity, _Message) ->
    ok;
send_at(Time, Message) ->
    _ = erlang:send_after(callsign_clock:left(Time), self(), Message),
    ok.
