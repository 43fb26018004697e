%% @private
%% Keeps the lease of this node, and sends its acquires and releases in batches. The lease begins
%% with the first acquire, and each new lease has a new node id.
%%
%% This process sends one request at a time, so a heartbeat always describes a known set of tickets.
%% It may block: callsign_holders, which never does, ends the holders in time.
%%
%% The persistent term of this module is the node whose lease is revoked at the end, or after a
%% crash. It is `none' while another client has tickets under that lease, which then expires.
-module(callsign_lease).
-behaviour(gen_server).

-export([start_link/0, acquire/3, release/1, await_releases/0, revoke/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(HEARTBEATS_PER_TTL, 6).
-define(RETRY_MS, 100).
-define(POLL_S_MAX, 10).
-define(REVOKE_MS, 1000).
%% A restore raises the revision by at least this much.
-define(RESTORE_LEAP, 500000000).

-record(state, {
    client :: callsign_request:client(),
    tickets :: callsign_tickets:tickets(),
    node_id :: pos_integer(),
    %% While the lease runs, this is what it says about the node.
    lease :: unused | new | ended | map(),
    %% The configured time of the lease, unless the cluster has reported a shorter one.
    ttl_ms :: pos_integer(),
    poller = none :: pid() | none,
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

-spec await_releases() -> ok.
await_releases() ->
    gen_server:call(?MODULE, await_releases, infinity).

%% Frees all names, after this process and all holders have stopped.
-spec revoke() -> ok.
revoke() ->
    case persistent_term:get(?MODULE, none) of
        none ->
            ok;
        NodeId ->
            Deadline = callsign_clock:now() + ?REVOKE_MS,
            {_, Client} = callsign_request:send(callsign_request:new(), deletion(NodeId), Deadline),
            _ = callsign_request:abandon(Client),
            persistent_term:put(?MODULE, none)
    end.

-spec init([]) -> {ok, #state{}}.
init([]) ->
    process_flag(priority, high),
    State = #state{
        client = callsign_request:new(),
        tickets = callsign_tickets:new(callsign_config:get(env_id)),
        ttl_ms = callsign_config:get(ttl_ms),
        node_id = new_node_id(),
        lease = unused,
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
handle_cast({release, Ref}, #state{tickets = Tickets} = State) ->
    {noreply, wake(State#state{tickets = callsign_tickets:release(Ref, Tickets)})};
handle_cast(news, State) ->
    {noreply, schedule(callsign_clock:now(), State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info(work, State) ->
    {noreply, work(State#state{is_woken = false})};
handle_info({timeout, Timer, heartbeat}, #state{timer = Timer} = State) ->
    {noreply, wake(State)};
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

work(#state{lease = unused} = State) ->
    confirm_releases(State);
work(State) ->
    try
        flush(renew(State))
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
    timer:sleep(?RETRY_MS),
    wake(State).

end_lease(#state{lease = ended} = State) ->
    State#state{lease = new, node_id = new_node_id(), ttl_ms = callsign_config:get(ttl_ms)};
end_lease(#state{tickets = Tickets, poller = Poller} = State) ->
    Refs = callsign_tickets:known(Tickets) ++ callsign_tickets:queued(Tickets),
    callsign_holders:update([{Ref, {lost, lease_ended}} || Ref <- Refs]),
    unlink(Poller),
    exit(Poller, shutdown),
    Releasing = lists:foldl(fun callsign_tickets:release/2, Tickets, Refs),
    State#state{lease = ended, poller = none, tickets = Releasing}.

%% The next grants may wait for the release of a lease that has ended.
renew(#state{lease = ended, tickets = Tickets} = State) ->
    case callsign_tickets:batch(Tickets) of
        #{release := []} -> renew(end_lease(delete_node(State)));
        Batch -> renew(send_batch(Batch#{acquire := []}, State))
    end;
renew(#state{lease = new, node_id = NodeId} = State0) ->
    persistent_term:put(?MODULE, NodeId),
    State = publish(State0),
    WaitS = poll_s(State#state.ttl_ms),
    Poller = proc_lib:spawn_link(fun() -> poll(callsign_request:new(), NodeId, 0, WaitS) end),
    heartbeat(State#state{poller = Poller});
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

heartbeat(#state{node_id = NodeId} = State0) ->
    Post = #{method => "POST", target => [path(NodeId), "/heartbeat"], expect => <<"ttl_ms">>},
    {#{body := Body, sent := Sent}, State1} = request(heartbeat, Post, State0),
    Ttl = min(callsign_config:get(ttl_ms), map_get(<<"ttl_ms">>, Body)),
    State2 = set_ttl(Ttl, State1),
    State =
        case callsign_tickets:is_proven(Body, State2#state.tickets) of
            true -> State2;
            false -> note_sharing(audit(0, [], State2))
        end,
    callsign_holders:proven(Sent, Ttl),
    callsign_log:report(heartbeat, ok),
    schedule(Sent + Ttl div ?HEARTBEATS_PER_TTL, State).

set_ttl(Ttl, #state{ttl_ms = Ttl} = State) ->
    State;
set_ttl(Ttl, #state{poller = Poller} = State) ->
    Poller ! {wait_s, poll_s(Ttl)},
    State#state{ttl_ms = Ttl}.

note_sharing(#state{node_id = NodeId, tickets = Tickets} = State) ->
    case callsign_tickets:is_shared(Tickets) of
        true -> persistent_term:put(?MODULE, none);
        false -> persistent_term:put(?MODULE, NodeId)
    end,
    State.

audit(After, Items, #state{node_id = NodeId, tickets = Tickets} = State0) ->
    {#{body := Page}, State} = request(heartbeat, listing(NodeId, After, 0), State0),
    case Page of
        #{<<"locks">> := More, <<"more">> := true, <<"after">> := Next} ->
            audit(Next, Items ++ More, State);
        #{<<"locks">> := Last} ->
            announce(callsign_tickets:audit(Items ++ Last, Tickets), State)
    end.

flush(#state{tickets = Tickets} = State) ->
    case callsign_tickets:batch(Tickets) of
        #{release := [], acquire := []} -> confirm_releases(State);
        Batch -> confirm_releases(send_batch(Batch, State))
    end.

send_batch(Batch, #state{node_id = NodeId} = State0) ->
    Body = Batch#{node_id => NodeId, env_id => callsign_config:get(env_id)},
    Post = #{method => "POST", target => "/api/locks", body => Body, expect => <<"acquire">>},
    {#{body := Results}, State} = request(locks, Post, State0),
    {Events, _} = Settled = callsign_tickets:settle(Results, State#state.tickets),
    case [Error || {_, {error, _} = Error} <- Events] of
        [] -> callsign_log:report(locks, ok);
        [Error | _] -> callsign_log:report(locks, Error)
    end,
    wake(announce(Settled, State)).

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

%% The time is short, so that a batch that does not succeed cannot keep heartbeats from being sent.
request(Duty, Request, #state{client = Client0, ttl_ms = Ttl} = State0) ->
    Deadline = callsign_clock:now() + Ttl div 3,
    Reporting = Request#{on_failure => fun callsign_holders:failing/1},
    {Result, Client} = callsign_request:send(Client0, Reporting, Deadline),
    State =
        case callsign_request:disconnections(Client) - callsign_request:disconnections(Client0) of
            0 -> State0#state{client = Client};
            _ -> note_unanswered(Request, State0#state{client = Client})
        end,
    case Result of
        {ok, Response} -> {Response, note_history(Response, State)};
        {error, Reason} -> throw({Duty, Reason, State})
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

%% Causes a heartbeat as soon as a ticket or the lease has changed. Safety does not depend on this.
-spec poll(callsign_request:client(), pos_integer(), non_neg_integer(), pos_integer()) ->
    no_return().
poll(Client0, NodeId, After, WaitS) ->
    Due = callsign_clock:now() + 1000 * WaitS,
    Deadline = Due + 1000 * ?POLL_S_MAX,
    {Result, Client} = callsign_request:send(Client0, listing(NodeId, After, WaitS), Deadline),
    IsDue = callsign_clock:left(Due) < ?RETRY_MS,
    case Result of
        {ok, #{body := #{<<"locks">> := [], <<"after">> := Next}}} when IsDue ->
            poll(Client, NodeId, Next, latest_wait(WaitS));
        {ok, #{body := #{<<"after">> := Next}}} ->
            gen_server:cast(?MODULE, news),
            poll(Client, NodeId, Next, latest_wait(WaitS));
        {error, _} ->
            gen_server:cast(?MODULE, news),
            timer:sleep(10 * ?RETRY_MS),
            poll(Client, NodeId, 0, latest_wait(WaitS))
    end.

latest_wait(WaitS) ->
    receive
        {wait_s, Later} -> latest_wait(Later)
    after 0 -> WaitS
    end.

%% The interval of heartbeats, in the whole seconds that the route takes.
poll_s(Ttl) ->
    Seconds = Ttl div ?HEARTBEATS_PER_TTL div 1000,
    min(max(Seconds, 1), ?POLL_S_MAX).

listing(NodeId, After, WaitS) ->
    Query = io_lib:format("/locks?after=~b&wait=~b", [After, WaitS]),
    #{target => [path(NodeId), Query], wait_ms => 1000 * WaitS, expect => <<"locks">>}.

deletion(NodeId) ->
    #{method => "DELETE", target => path(NodeId), expect => <<"removed">>}.

path(NodeId) ->
    ["/api/nodes/", integer_to_binary(NodeId)].

new_node_id() ->
    <<Random:52, _:4>> = crypto:strong_rand_bytes(7),
    Random + 1.
