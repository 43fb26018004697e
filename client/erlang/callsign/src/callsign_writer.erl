%% @private
%% Numbers the changes of values, so that the cluster refuses a late copy of one whose call has
%% ended (the header Callsign-Writer in docs/internals/clients.md). The node is one writer.
%%
%% A worker of callsign_values sends a change for a caller, and continues if that is killed. A
%% monitor could report the kill after the next change has begun. So each change first looks for
%% dead callers itself; there are no more running changes than workers.
%%
%% The persistent term has the id and the highest number, which outlast the application.
-module(callsign_writer).
-behaviour(gen_server).

-export([start_link/0, send/4]).
-export([init/1, handle_call/3, handle_cast/2]).

%% Each refusal gives a change this much more lead, so that later changes do not starve it.
-define(LEAD, (1 bsl 20)).

-record(state, {
    id :: binary(),
    highest :: atomics:atomics_ref(),
    %% The last number without a lead.
    last :: non_neg_integer(),
    %% The cluster refuses lower numbers.
    floor :: non_neg_integer(),
    %% The floor rises to this as far as it passes no running change.
    wanted = 0 :: non_neg_integer(),
    running = #{} :: #{Worker :: pid() => {Caller :: pid(), Number :: pos_integer()}}
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% As callsign_request:send/3, for a request with an idempotency key. Nothing is sent with a new
%% number after the caller has exited.
-spec send(callsign_request:client(), callsign_request:request(), callsign_clock:time(), pid()) ->
    {callsign_request:result(), callsign_request:client()}.
send(Client, Request, Deadline, Caller) ->
    send(Client, Request, Deadline, Caller, 0).

send(Client0, #{headers := Lines} = Request, Deadline, Caller, Refusals) ->
    case gen_server:call(?MODULE, {number, Caller, Refusals}, infinity) of
        {ok, Line} ->
            Numbered = Request#{headers := [Line, Lines]},
            {Result, Client} = callsign_request:send(Client0, Numbered, Deadline),
            case Result of
                %% All copies have the same number, so none has had an effect, or will have one.
                {error, {refused, <<"write_superseded">>, _}} ->
                    send(Client, Request, Deadline, Caller, Refusals + 1);
                _ ->
                    finish(Result, Client0, Client),
                    {Result, Client}
            end;
        abandoned ->
            {{error, {unavailable, <<"the caller has exited">>}}, Client0}
    end.

finish(Result, Before, After) ->
    Ending =
        case callsign_request:unanswered(After) =:= callsign_request:unanswered(Before) of
            true -> settled;
            false -> ending(Result)
        end,
    ok = gen_server:call(?MODULE, {finish, Ending}, infinity).

%% The idempotency key covers the late copies of a decided change, until the cluster evicts it.
ending({ok, _}) -> decided;
ending({error, {refused, _, _}}) -> decided;
ending({error, _}) -> undecided.

%% Any change from before a restart may still be on its way.
-spec init([]) -> {ok, #state{}}.
init([]) ->
    {Id, Highest} = identity(),
    case atomics:get(Highest, 1) of
        0 -> {ok, #state{id = Id, highest = Highest, last = 0, floor = 0}};
        Number -> {ok, #state{id = Id, highest = Highest, last = Number, floor = Number + 1}}
    end.

identity() ->
    case persistent_term:get(?MODULE, none) of
        none ->
            <<Random:64>> = crypto:strong_rand_bytes(8),
            Id = string:lowercase(binary:encode_hex(<<(max(Random, 1)):64>>)),
            persistent_term:put(?MODULE, {Id, atomics:new(1, [])}),
            identity();
        Identity ->
            Identity
    end.

-spec handle_call(tuple(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call({number, Caller, Refusals}, {Worker, _}, #state{running = Running} = State0) ->
    Others = maps:remove(Worker, Running),
    State = maps:fold(fun check_running/3, State0#state{running = Others}, Others),
    case is_process_alive(Caller) of
        true -> number(Worker, Caller, Refusals, raise_floor(State));
        false -> {reply, abandoned, State}
    end;
handle_call({finish, settled}, {Worker, _}, #state{running = Running} = State) ->
    {reply, ok, State#state{running = maps:remove(Worker, Running)}};
handle_call({finish, decided}, {Worker, _}, #state{wanted = Wanted, running = Running} = State) ->
    case maps:take(Worker, Running) of
        {{_Caller, Number}, Others} ->
            {reply, ok, State#state{wanted = max(Wanted, Number + 1), running = Others}};
        error ->
            {reply, ok, State}
    end;
handle_call({finish, undecided}, {Worker, _}, State) ->
    {reply, ok, supersede(Worker, State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) ->
    {noreply, State}.

check_running(Worker, {Caller, _Number}, State) ->
    case is_process_alive(Caller) andalso is_process_alive(Worker) of
        true -> State;
        false -> supersede(Worker, State)
    end.

supersede(Worker, #state{floor = Floor, running = Running} = State) ->
    case maps:take(Worker, Running) of
        {{_Caller, Number}, Others} ->
            State#state{floor = max(Floor, Number + 1), running = Others};
        error ->
            State
    end.

raise_floor(#state{floor = Floor, wanted = Wanted, running = Running} = State) ->
    Numbers = [Number || {_Caller, Number} <- maps:values(Running)],
    State#state{floor = max(Floor, lists:min([Wanted | Numbers]))}.

number(Worker, Caller, Refusals, #state{id = Id, highest = Highest, floor = Floor} = State) ->
    Last = max(State#state.last + 1, Floor),
    Number = Last + Refusals * ?LEAD,
    atomics:put(Highest, 1, max(Number, atomics:get(Highest, 1))),
    Line = io_lib:format("Callsign-Writer: ~s ~b ~b\r\n", [Id, Number, Floor]),
    Running = maps:put(Worker, {Caller, Number}, State#state.running),
    {reply, {ok, Line}, State#state{last = Last, running = Running}}.
