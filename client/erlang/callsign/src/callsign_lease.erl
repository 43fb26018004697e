%% @private
%% Keeps the lease of this node, and sends its acquires and releases in batches. The lease begins
%% with the first acquire, and each new lease has a new node id.
%%
%% This process sends one request at a time, so a heartbeat always describes a known set of tickets.
%% It may block: callsign_holders, which never does, ends the holders in time.
%%
%% Only the poll runs concurrently. It causes a heartbeat as soon as a ticket or the lease has
%% changed; safety does not depend on it. In an idle node, the two alternate on one connection.
%%
%% The persistent term of this module is the node whose lease is revoked at the end, or after a
%% crash. It is `none' while another client has tickets under that lease, which then expires.
-module(callsign_lease).
-behaviour(gen_server).

-export([start_link/0, acquire/3, release/1, hurry/0, await_releases/0, node_id/0, revoke/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(HEARTBEATS_PER_TTL, 6).
-define(RETRY_MS, 100).
-define(POLL_S_MAX, 10).
%% Only an overdue poll shows a waiter that its replica is frozen.
-define(WAITER_POLL_S_MAX, 2).
%% However long an outage lasts, attempts follow at this interval, so that its end is noticed.
-define(PATIENCE_MS_MAX, 1500).
%% How late a poll may be and still share its connection with the next heartbeat.
-define(POLL_SLACK_MS, 100).
-define(POLL_PAUSE_MS_MAX, 2000).
-define(REVOKE_MS, 1000).
%% For the releases of singletons before that.
-define(ENDINGS_MS, 500).
-define(BATCH_MAX, 128).
%% A restore raises the revision by at least this much.
-define(RESTORE_LEAP, 500000000).

-record(state, {
    client :: callsign_request:client(),
    tickets :: callsign_tickets:tickets(),
    node_id :: pos_integer(),
    %% The lease and its tickets belong to the cluster of this era.
    era = callsign_members:era() :: callsign_roster:era(),
    %% While the lease runs, this is what it says about the node.
    lease :: unused | new | ended | map(),
    %% The configured time of the lease, unless the cluster has reported a shorter one.
    ttl_ms :: pos_integer(),
    timing :: callsign_home:timing(),
    heartbeat_to = anywhere :: callsign_config:endpoint() | anywhere,
    poll = none :: callsign_request:pending() | paused | none,
    poll_end :: callsign_clock:time(),
    %% After the next poll, if that fails.
    poll_pause_ms = 0 :: non_neg_integer(),
    %% Values of `after': the polls have reported the changes up to the first, and the record of the
    %% tickets has those up to the second.
    polled = 0 :: non_neg_integer(),
    cursor = 0 :: non_neg_integer(),
    %% When the heartbeat of the last proof was sent, and its round trip.
    proven_at :: callsign_clock:time(),
    round_trip_ms = 0 :: non_neg_integer(),
    heartbeat_at :: callsign_clock:time(),
    timer = none :: reference() | none,
    %% Whether the message `work' is in the mailbox. Changes that are before it share a batch.
    is_woken = false :: boolean(),
    revision = none :: integer() | none,
    awaiting_releases = [] :: [gen_server:from()]
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec acquire(callsign_tickets:ref(), callsign_tickets:ticket(), callsign_tickets:mode()) -> ok.
acquire(Ref, Ticket, Mode) ->
    gen_server:cast(?MODULE, {acquire, Ref, Ticket, Mode}).

-spec release(callsign_tickets:ref()) -> ok.
release(Ref) ->
    gen_server:cast(?MODULE, {release, Ref}).

%% Asks for a heartbeat now.
-spec hurry() -> ok.
hurry() ->
    gen_server:cast(?MODULE, hurry).

-spec await_releases() -> ok.
await_releases() ->
    gen_server:call(?MODULE, await_releases, infinity).

%% That of the newest lease. It may be called after the first grant, and never blocks.
-spec node_id() -> pos_integer().
node_id() ->
    persistent_term:get({?MODULE, node_id}).

%% Frees all names, after this process and all holders have stopped.
-spec revoke() -> ok.
revoke() ->
    case persistent_term:get(?MODULE, none) of
        none ->
            ok;
        NodeId ->
            Used = send_endings(NodeId, callsign_request:new(), callsign_clock:now() + ?ENDINGS_MS),
            Deadline = callsign_clock:now() + ?REVOKE_MS,
            {_, Client} = callsign_request:send(Used, deletion(NodeId), Deadline),
            _ = callsign_request:disconnect(Client),
            persistent_term:put(?MODULE, none)
    end.

%% The headers of the deletion would apply to all locks of the node.
send_endings(NodeId, Client0, Deadline) ->
    case callsign_endings:next(lists:sublist(callsign_endings:releases(), ?BATCH_MAX)) of
        {[], _} ->
            Client0;
        {Releases, Headers} ->
            callsign_endings:forget(Releases),
            Post = change(NodeId, #{release => Releases}, Headers),
            case callsign_request:send(Client0, Post, Deadline) of
                {{ok, _}, Client} -> send_endings(NodeId, Client, Deadline);
                {{error, _}, Client} -> Client
            end
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(priority, high),
    ok = net_kernel:monitor_nodes(true),
    State = #state{
        client = callsign_home:client(),
        timing = callsign_home:new(),
        tickets = callsign_tickets:new(callsign_config:get(env_id)),
        ttl_ms = callsign_config:get(ttl_ms),
        node_id = new_node_id(),
        lease = unused,
        poll_end = callsign_clock:now(),
        proven_at = callsign_clock:now() - callsign_config:get(ttl_ms),
        heartbeat_at = callsign_clock:now()
    },
    %% After a crash, callsign_holders has already killed the holders of the former lease.
    case persistent_term:get(?MODULE, none) of
        none -> {ok, State};
        Former -> {ok, wake(State#state{node_id = Former, lease = ended})}
    end.

-spec handle_call(await_releases, gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call(await_releases, From, #state{awaiting_releases = Others} = State) ->
    {noreply, wake(State#state{awaiting_releases = [From | Others]})}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({acquire, _, _, _} = Acquire, #state{lease = unused} = State) ->
    handle_cast(Acquire, State#state{lease = new});
handle_cast({acquire, Ref, Ticket, Mode}, #state{tickets = Tickets} = State) ->
    {noreply, wake(State#state{tickets = callsign_tickets:acquire(Ref, Ticket, Mode, Tickets)})};
handle_cast(hurry, State) ->
    {noreply, wake(heartbeat_now(State))};
handle_cast({release, Ref}, #state{tickets = Tickets} = State) ->
    {noreply, wake(State#state{tickets = callsign_tickets:release(Ref, Tickets)})}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(work, State) ->
    {noreply, work(follow_move(callsign_members:era(), State#state{is_woken = false}))};
handle_info({timeout, Timer, heartbeat}, #state{timer = Timer} = State) ->
    {noreply, wake(State)};
%% Distribution has started. Even with its former name, the node has new pids.
handle_info({nodeup, Node}, #state{lease = #{} = Lease} = State) when Node =:= node() ->
    {noreply, wake(State#state{lease = Lease#{address := outdated}})};
handle_info(resume_polls, #state{poll = paused} = State) ->
    {noreply, wake(State#state{poll = none})};
handle_info({overdue, Poll}, #state{poll = Poll} = State) ->
    cancel_poll(Poll),
    {noreply, wake(on_polled(undecided, State#state{poll = none}))};
handle_info(Message, #state{poll = {Monitor, _} = Poll} = State) when
    element(2, Message) =:= Monitor
->
    {Result, Client} = callsign_request:finish(Message, Poll, State#state.client),
    {noreply, wake(on_polled(Result, State#state{client = Client, poll = none}))};
handle_info(_Other, State) ->
    {noreply, State}.

wake(#state{is_woken = true} = State) ->
    State;
wake(State) ->
    self() ! work,
    State#state{is_woken = true}.

schedule(Time, State) ->
    Timer = erlang:start_timer(Time, self(), heartbeat, [{abs, true}]),
    State#state{heartbeat_at = Time, timer = Timer}.

%% No grant of the former cluster is kept. The new one may have the lease from a backup, so it is
%% ended there.
follow_move(Era, #state{era = Era} = State) ->
    State;
follow_move(Era, #state{lease = #{}} = State) ->
    follow_move(Era, end_lease(State));
follow_move(Era, State) ->
    State#state{era = Era, revision = none, timing = callsign_home:new(), heartbeat_to = anywhere}.

work(#state{lease = unused} = State) ->
    confirm_releases(State);
work(State) ->
    try
        poll(flush(renew(State)))
    catch
        throw:{Duty, Reason, Failed} -> on_failure(Duty, Reason, Failed)
    end.

on_failure(_Duty, {refused, Code, _}, #state{lease = Lease} = State) when
    Lease =/= new, Code =:= <<"node_not_found">> orelse Code =:= <<"node_down">>
->
    wake(end_lease(State));
on_failure(Duty, Reason, #state{tickets = Tickets} = State) ->
    callsign_log:report(Duty, {error, Reason}),
    case Reason of
        {unavailable, _} ->
            ok;
        {refused, _, _} ->
            Queued = callsign_tickets:queued(Tickets),
            callsign_holders:update([{Ref, {error, Reason}} || Ref <- Queued])
    end,
    case Duty of
        heartbeat ->
            timer:sleep(callsign_clock:jitter(?RETRY_MS)),
            wake(State);
        locks ->
            timer:sleep(?RETRY_MS),
            wake(poll(State))
    end.

end_lease(#state{lease = ended} = State) ->
    State#state{lease = new, node_id = new_node_id(), ttl_ms = callsign_config:get(ttl_ms)};
end_lease(#state{tickets = Tickets, poll = Poll} = State) ->
    Refs = callsign_tickets:known(Tickets) ++ callsign_tickets:queued(Tickets),
    callsign_holders:update([{Ref, {lost, lease_ended}} || Ref <- Refs]),
    cancel_poll(Poll),
    Releasing = lists:foldl(fun callsign_tickets:release/2, Tickets, Refs),
    State#state{lease = ended, poll = none, polled = 0, cursor = 0, tickets = Releasing}.

cancel_poll({_Monitor, _} = Poll) -> callsign_request:cancel(Poll);
cancel_poll(_None) -> ok.

%% The next grants may wait for the release of a lease that has ended.
renew(#state{lease = ended, tickets = Tickets} = State) ->
    case callsign_tickets:batch(Tickets) of
        #{release := []} -> renew(end_lease(delete_node(State)));
        Batch -> renew(send_batch(Batch#{acquire := []}, State))
    end;
renew(#state{lease = new, node_id = NodeId} = State) ->
    persistent_term:put(?MODULE, NodeId),
    persistent_term:put({?MODULE, node_id}, NodeId),
    heartbeat(publish(State));
renew(#state{lease = #{address := Address}, heartbeat_at = Time} = State) ->
    %% Distribution may be started after this application.
    IsRenamed = Address =/= atom_to_binary(node()),
    case callsign_clock:left(Time) of
        _ when IsRenamed -> heartbeat(publish(State));
        0 -> heartbeat(State);
        _ -> State
    end.

delete_node(State0) ->
    case persistent_term:get(?MODULE) of
        none ->
            State0;
        NodeId ->
            {_, State} = request(heartbeat, deletion(NodeId), State0),
            State
    end.

publish(#state{node_id = NodeId} = State0) ->
    Node = callsign_codec:this_node(),
    Body = Node#{ttl_ms => callsign_config:get(ttl_ms)},
    Put = #{method => "PUT", target => path(NodeId), body => Body, expect => <<"ttl_ms">>},
    {_, State} = request(heartbeat, Put, State0),
    State#state{lease = Node, heartbeat_at = callsign_clock:now()}.

heartbeat(#state{node_id = NodeId, heartbeat_to = Endpoint, client = Client} = State0) ->
    Post = #{method => "POST", target => [path(NodeId), "/heartbeat"], expect => <<"ttl_ms">>},
    Steered = callsign_request:prefer(Endpoint, Client),
    State1 = State0#state{client = Steered, heartbeat_to = anywhere},
    {#{body := Body, sent := Sent}, State2} = request(heartbeat, Post, State1),
    Ttl = min(callsign_config:get(ttl_ms), map_get(<<"ttl_ms">>, Body)),
    State3 = note_round_trip(callsign_clock:now() - Sent, State2#state{ttl_ms = Ttl}),
    State = prove(maps:get(<<"locks">>, Body, #{}), State3),
    callsign_holders:proven(Sent, Ttl),
    callsign_log:report(heartbeat, ok),
    schedule(Sent + Ttl div ?HEARTBEATS_PER_TTL, State#state{proven_at = Sent}).

note_round_trip(Ms, #state{client = Client, timing = Timing0} = State) ->
    {Next, Timing} = callsign_home:steer(callsign_request:endpoint(Client), Ms, Timing0),
    State#state{timing = Timing, heartbeat_to = Next, round_trip_ms = Ms}.

prove(Summary, #state{tickets = Tickets, polled = Polled, cursor = Cursor} = State) ->
    case callsign_tickets:is_proven(Summary, Tickets) of
        true -> State#state{cursor = max(Cursor, Polled)};
        false -> note_sharing(audit(Cursor, State))
    end.

note_sharing(#state{node_id = NodeId, tickets = Tickets} = State) ->
    case callsign_tickets:is_shared(Tickets) of
        true -> persistent_term:put(?MODULE, none);
        false -> persistent_term:put(?MODULE, NodeId)
    end,
    State.

%% Lists all tickets only if the changes do not explain the summary.
audit(After, #state{tickets = Tickets} = State0) ->
    {Items, LastPage, State} = list(After, [], State0#state{cursor = After}),
    Audited =
        case After of
            0 -> callsign_tickets:audit(Items, Tickets);
            _ -> callsign_tickets:audit_changes(Items, map_get(<<"summary">>, LastPage), Tickets)
        end,
    case Audited of
        unexplained -> audit(0, State);
        _ -> advance(LastPage, announce(Audited, State))
    end.

%% The record does not have undecided acquires and lost tickets, so they must be listed again.
advance(#{<<"summary">> := Summary, <<"after">> := After}, State) ->
    case callsign_tickets:is_proven(Summary, State#state.tickets) of
        true -> State#state{cursor = After};
        false -> State
    end.

list(After, Items, #state{node_id = NodeId} = State0) ->
    {#{body := Page}, State} = request(heartbeat, listing(NodeId, After, 0), State0),
    case Page of
        #{<<"locks">> := More, <<"more">> := true, <<"after">> := Next} ->
            list(Next, Items ++ More, State);
        #{<<"locks">> := Last, <<"summary">> := _, <<"after">> := _} ->
            {Items ++ Last, Page, State};
        #{} ->
            throw({heartbeat, callsign_request:too_old(), State})
    end.

flush(#state{tickets = Tickets} = State) ->
    case callsign_tickets:batch(Tickets) of
        #{release := [], acquire := []} -> confirm_releases(State);
        Batch -> confirm_releases(send_batch(Batch, State))
    end.

%% No acquire overtakes a release.
send_batch(#{release := Releases} = Batch, #state{tickets = Tickets} = State) ->
    case callsign_endings:next(Releases) of
        {Releases, []} ->
            send_batch(Batch, marks(Batch, Tickets), State);
        {Chosen, Headers} ->
            Ordered = callsign_tickets:prefer(Chosen, Tickets),
            send_batch(#{release => Chosen, acquire => []}, Headers, State#state{tickets = Ordered})
    end.

send_batch(#{release := Releases} = Batch, Headers, #state{node_id = NodeId} = State0) ->
    {#{body := Results}, State} = request(locks, change(NodeId, Batch, Headers), State0),
    callsign_endings:forget(Releases),
    limit_poll(Results, State),
    {Events, _} = Settled = callsign_tickets:settle(Results, State#state.tickets),
    case [Error || {_, {error, _} = Error} <- Events] of
        [] -> callsign_log:report(locks, ok);
        [Error | _] -> callsign_log:report(locks, Error)
    end,
    wake(announce(Settled, State)).

%% The lease also covers other names, so its attributes cannot say this.
marks(#{acquire := Acquires}, Tickets) ->
    case Acquires =/= [] andalso callsign_tickets:is_for_singletons(Tickets) of
        true -> "Callsign-Role: service\r\nCallsign-Start: checked\r\n";
        false -> []
    end.

confirm_releases(#state{awaiting_releases = Callers, tickets = Tickets} = State) ->
    case callsign_tickets:has_releases(Tickets) of
        true ->
            State;
        false ->
            lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Callers),
            State#state{awaiting_releases = []}
    end.

announce({Events, Tickets}, #state{revision = Revision} = State0) ->
    State =
        case [Token || {_, {granted, Token}} <- Events, is_leap(Revision, Token)] of
            [] -> State0;
            [Restored | _] -> hold_off(Restored, State0)
        end,
    callsign_holders:update(Events),
    State#state{tickets = Tickets}.

request(Duty, Request, #state{client = Client0} = State0) ->
    Deadline = callsign_clock:now() + time_limit_ms(Duty, State0),
    Reporting = Request#{
        era => State0#state.era,
        on_failure => fun callsign_holders:failing/1,
        patience_ms_max => max(?PATIENCE_MS_MAX, 4 * State0#state.round_trip_ms)
    },
    {Result, Client} = callsign_request:send(Client0, urge(Duty, Reporting, State0), Deadline),
    State =
        case callsign_request:unanswered(Client) - callsign_request:unanswered(Client0) of
            0 -> State0#state{client = Client};
            _ -> note_unanswered(Request, State0#state{client = Client})
        end,
    case Result of
        {ok, Response} -> {Response, note_history(Response, State)};
        {error, Reason} -> throw({Duty, Reason, State})
    end.

%% A batch that does not succeed must not keep heartbeats from being sent.
time_limit_ms(locks, #state{ttl_ms = Ttl, round_trip_ms = RoundTrip}) ->
    min(max(Ttl div 5, 3 * RoundTrip), Ttl div 3);
time_limit_ms(heartbeat, #state{ttl_ms = Ttl}) ->
    Ttl div 3.

%% A proof is needed before the holders are killed.
urge(Duty, Request, #state{proven_at = ProvenAt, ttl_ms = Ttl}) ->
    StopAt = ProvenAt + Ttl - Ttl div 10,
    case Duty =:= heartbeat andalso callsign_clock:left(StopAt) > 0 of
        true -> Request#{needed_by => StopAt};
        false -> Request
    end.

%% The heartbeat finds the tickets of acquires that were carried out and then cancelled.
note_unanswered(#{body := #{acquire := Acquires}}, #state{tickets = Tickets} = State) ->
    Doubted = callsign_tickets:doubt(Acquires, Tickets),
    schedule(callsign_clock:now(), State#state{tickets = Doubted});
note_unanswered(_Request, State) ->
    State.

note_history(#{revision := New, body := #{<<"ttl_ms">> := _}}, #state{revision = Old} = State) when
    is_integer(New)
->
    HasFallen = is_integer(Old) andalso New < Old,
    case HasFallen orelse is_leap(Old, New) of
        true -> hold_off(New, State);
        false -> State#state{revision = New}
    end;
note_history(_Response, State) ->
    State.

is_leap(none, _New) -> false;
is_leap(Old, New) -> New >= Old + ?RESTORE_LEAP.

%% A cluster that was rebuilt or restored may have forgotten a holder that still works.
hold_off(Revision, State) ->
    callsign_holders:hold_off(),
    State#state{revision = Revision}.

%% The next heartbeat waits for a poll that ends within a quarter of the ttl after the last one.
poll(#state{poll = none, lease = #{}, node_id = NodeId, heartbeat_at = HeartbeatAt} = State0) ->
    Seconds = seconds_for_poll(State0),
    WaitS = min(max(Seconds, 1), longest_poll_s(State0)),
    Request = listing(NodeId, State0#state.polled, WaitS),
    {Poll, Client} = callsign_request:start(State0#state.client, Request),
    End = callsign_clock:now() + 1000 * WaitS,
    State = State0#state{client = Client, poll = Poll, poll_end = End},
    case Seconds > 0 andalso callsign_clock:left(HeartbeatAt) > 0 of
        true -> schedule(max(HeartbeatAt, End + ?POLL_SLACK_MS), State);
        false -> State
    end;
poll(State) ->
    State.

longest_poll_s(#state{tickets = Tickets}) ->
    case callsign_tickets:has_waiters(Tickets) of
        true -> ?WAITER_POLL_S_MAX;
        false -> ?POLL_S_MAX
    end.

%% A poll that began before the first waiter may be a long one.
limit_poll(#{<<"acquire">> := Results}, #state{poll = {_, _} = Poll, poll_end = End}) ->
    Ms = 1000 * ?WAITER_POLL_S_MAX,
    Waiters = [Result || #{<<"state">> := <<"waiting">>} = Result <- Results],
    case Waiters =/= [] andalso callsign_clock:left(End) > Ms of
        true ->
            _ = erlang:send_after(Ms, self(), {overdue, Poll}),
            ok;
        false ->
            ok
    end;
limit_poll(_Results, _State) ->
    ok.

%% The route takes whole seconds.
seconds_for_poll(#state{proven_at = ProvenAt, ttl_ms = Ttl}) ->
    callsign_clock:left(ProvenAt + Ttl div 4 + ?POLL_SLACK_MS) div 1000.

on_polled({ok, #{body := #{<<"locks">> := Changes, <<"after">> := After}}}, State0) ->
    State = State0#state{polled = After, poll_pause_ms = 0},
    IsEarly = callsign_clock:left(State#state.poll_end) > ?POLL_SLACK_MS,
    HasNews = Changes =/= [] orelse IsEarly,
    case HasNews orelse seconds_for_poll(State) =:= 0 of
        true -> heartbeat_now(State);
        false -> State
    end;
%% The heartbeat finds a replica that works.
on_polled(undecided, #state{poll_pause_ms = 0} = State) ->
    heartbeat_now(State#state{poll_pause_ms = 2 * ?RETRY_MS});
on_polled(undecided, #state{proven_at = ProvenAt, ttl_ms = Ttl} = State) ->
    Usual = ProvenAt + Ttl div ?HEARTBEATS_PER_TTL,
    pause_polls(schedule(min(State#state.heartbeat_at, Usual), State));
on_polled(_Refusal, State) ->
    pause_polls(heartbeat_now(State#state{polled = 0})).

pause_polls(#state{poll_pause_ms = Ms} = State) ->
    _ = erlang:send_after(callsign_clock:jitter(Ms), self(), resume_polls),
    State#state{poll = paused, poll_pause_ms = min(2 * Ms + ?RETRY_MS, ?POLL_PAUSE_MS_MAX)}.

heartbeat_now(State) ->
    State#state{heartbeat_at = callsign_clock:now()}.

listing(NodeId, After, WaitS) ->
    Query = io_lib:format("/locks?after=~b&wait=~b", [After, WaitS]),
    #{target => [path(NodeId), Query], wait_ms => 1000 * WaitS, expect => <<"locks">>}.

change(NodeId, Batch, Headers) ->
    Body = Batch#{node_id => NodeId, env_id => callsign_config:get(env_id)},
    Post = #{method => "POST", target => "/api/locks", body => Body, expect => <<"acquire">>},
    Post#{headers => Headers}.

deletion(NodeId) ->
    #{method => "DELETE", target => path(NodeId), expect => <<"removed">>}.

path(NodeId) ->
    ["/api/nodes/", integer_to_binary(NodeId)].

new_node_id() ->
    <<Random:52, _:4>> = crypto:strong_rand_bytes(7),
    Random + 1.
