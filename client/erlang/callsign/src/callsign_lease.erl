%% @private
%% Keeps the lease of this node, and sends its acquires and releases in batches. The lease begins
%% with the first acquire, and each new lease has a new node id.
%%
%% This process sends one request at a time, so a heartbeat always describes a known set of tickets.
%% It may block: callsign_holders, which never does, ends the holders in time.
-module(callsign_lease).
-behaviour(gen_server).

-export([start_link/0, acquire/3, release/1, await_releases/0, revoke/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(HEARTBEATS_PER_TTL, 6).
-define(RETRY_MS, 100).
-define(POLL_S, 10).
-define(REVOKE_MS, 1000).
%% A restore raises the revision by at least this much.
-define(RESTORE_LEAP, 500000000).

-record(state, {
    client :: callsign_request:client(),
    tickets :: callsign_tickets:tickets(),
    node_id :: pos_integer(),
    %% While the lease runs, this is what it says about the node.
    lease :: unused | new | ended | map(),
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
        tickets = callsign_tickets:new(),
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
    State#state{lease = new, node_id = new_node_id()};
end_lease(#state{tickets = Tickets, poller = Poller} = State) ->
    Refs = callsign_tickets:known(Tickets) ++ callsign_tickets:queued(Tickets),
    callsign_holders:update([{Ref, {lost, lease_ended}} || Ref <- Refs]),
    unlink(Poller),
    exit(Poller, shutdown),
    State#state{lease = ended, poller = none, tickets = callsign_tickets:new()}.

%% The next grants may wait for the release of a lease that has ended.
renew(#state{lease = ended, node_id = NodeId} = State0) ->
    {_, State} = request(heartbeat, deletion(NodeId), State0),
    renew(end_lease(State));
renew(#state{lease = new, node_id = NodeId} = State0) ->
    persistent_term:put(?MODULE, NodeId),
    State = publish(State0),
    Poller = proc_lib:spawn_link(fun() -> poll(callsign_request:new(), NodeId, 0) end),
    heartbeat(State#state{poller = Poller});
renew(#state{lease = #{address := Address}, heartbeat_at = Time} = State) ->
    %% Distribution may be started after this application.
    IsRenamed = Address =/= atom_to_binary(node()),
    case callsign_clock:left(Time) of
        _ when IsRenamed -> heartbeat(publish(State));
        0 -> heartbeat(State);
        _ -> State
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
    State =
        case callsign_tickets:is_proven(Body, State1#state.tickets) of
            true -> State1;
            false -> audit(0, [], State1)
        end,
    Ttl = callsign_config:get(ttl_ms),
    callsign_holders:proven(Sent + Ttl),
    callsign_log:report(heartbeat, ok),
    schedule(Sent + Ttl div ?HEARTBEATS_PER_TTL, State).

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

send_batch(Batch, #state{node_id = NodeId, tickets = Tickets} = State0) ->
    Body = Batch#{node_id => NodeId, env_id => callsign_config:get(env_id)},
    Post = #{method => "POST", target => "/api/locks", body => Body, expect => <<"acquire">>},
    {#{body := Results}, State} = request(locks, Post, State0),
    {Events, _} = Settled = callsign_tickets:settle(Results, Tickets),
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

announce({Events, Tickets}, State) ->
    callsign_holders:update(Events),
    State#state{tickets = Tickets}.

%% The time is short, so that a batch that does not succeed cannot keep heartbeats from being sent.
request(Duty, Request, #state{client = Client0} = State0) ->
    Deadline = callsign_clock:now() + callsign_config:get(ttl_ms) div 3,
    Reporting = Request#{on_failure => fun callsign_holders:failing/1},
    {Result, Client} = callsign_request:send(Client0, Reporting, Deadline),
    State = State0#state{client = Client},
    case Result of
        {ok, Response} -> {Response, note_history(Response, State)};
        {error, Reason} -> throw({Duty, Reason, State})
    end.

%% A cluster that was rebuilt or restored may have forgotten a holder that still works.
note_history(#{revision := New, body := #{<<"ttl_ms">> := _}}, #state{revision = Old} = State) when
    is_integer(New)
->
    case is_integer(Old) andalso (New < Old orelse New >= Old + ?RESTORE_LEAP) of
        true -> callsign_holders:hold_off();
        false -> ok
    end,
    State#state{revision = New};
note_history(_Response, State) ->
    State.

%% Causes a heartbeat as soon as a lock is granted or lost. No guarantee depends on this.
-spec poll(callsign_request:client(), pos_integer(), non_neg_integer()) -> no_return().
poll(Client0, NodeId, After) ->
    Deadline = callsign_clock:now() + 3000 * ?POLL_S,
    {Result, Client} = callsign_request:send(Client0, listing(NodeId, After, ?POLL_S), Deadline),
    gen_server:cast(?MODULE, news),
    case Result of
        {ok, #{body := #{<<"after">> := Next}}} ->
            poll(Client, NodeId, Next);
        {error, _} ->
            timer:sleep(10 * ?RETRY_MS),
            poll(Client, NodeId, 0)
    end.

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
