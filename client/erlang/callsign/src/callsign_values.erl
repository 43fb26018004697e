%% @private
%% Reads and writes values. A caller uses one of a fixed number of workers, which bounds the
%% connections. In the local mode, a single worker stores the values itself.
%%
%% One worker sends all changes under a name, one at a time, and numbers them
%% (docs/internals/clients.md, rule 24). callsign_writer orders all changes of the node.
-module(callsign_values).
-behaviour(gen_server).

-export([child_specs/0, read/1, change/3, checkpoint/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WORKERS, 16).
-define(SIZE_MAX, 32768).
-define(RETRY_MS, 50).
%% A worker closes a connection that was not used for this time.
-define(IDLE_MS, 5000).
%% Half of the time for which the cluster remembers an idempotency key.
-define(REPEAT_MS_MAX, 300000).
%% Above all clocks, so that clients on several machines can agree on a number.
-define(SEQUENCE_SHARED, (1 bsl 52)).
-define(OVERTAKEN,
    "; other changes under this lock have overtaken this one; "
    "let their writers pause, or give this writer its own lock"
).

-record(job, {
    key :: callsign_codec:key(),
    action :: read | remove | {set, binary()},
    condition = any :: any | absent | callsign:revision(),
    guard = none :: {callsign_codec:key(), callsign:token()} | none,
    %% It is read before the token of the guard, so that no later cluster gets that token.
    era = callsign_members:era() :: callsign_roster:era(),
    idempotency_key = none :: binary() | none,
    caller = self() :: pid()
}).

%% A guarded change from the tree of a singleton.
-record(write, {
    job :: #job{},
    name :: callsign:name(),
    on_outage :: wait | fail,
    %% The last token that the cluster has refused.
    refused = none :: callsign:token() | none,
    %% The result for a caller that outlives the name, because it is not linked to the tree.
    failure = not_holder :: callsign:reason()
}).

-record(worker, {
    client :: callsign_request:client(),
    sequence = 1 :: pos_integer(),
    %% When the cluster last decided a job.
    decided_at :: callsign_clock:time()
}).

-type stored() :: #{callsign_codec:key() => {binary(), callsign:revision()}}.
-type state() :: #worker{} | {local, stored()}.
-type result() :: {ok, term()} | {error, callsign:reason()}.

-spec child_specs() -> [supervisor:child_spec()].
child_specs() ->
    [
        #{id => worker(N), start => {gen_server, start_link, [{local, worker(N)}, ?MODULE, [], []]}}
     || N <- lists:seq(1, worker_count())
    ].

worker_count() ->
    case callsign_config:get(mode) of
        cluster -> ?WORKERS;
        local -> 1
    end.

worker(Number) ->
    list_to_atom(lists:concat([?MODULE, "_", Number])).

-spec read(callsign:key()) -> result().
read(Key) ->
    call(#job{key = callsign_codec:key(Key), action = read}).

-spec change(callsign:key(), remove | {set, binary()}, callsign:conditions()) -> result().
change(Key, Action, Conditions) ->
    change(Key, Action, Conditions, fail).

-spec checkpoint(callsign:name(), binary()) -> result().
checkpoint(Name, Bytes) ->
    change(Name, {set, Bytes}, #{if_held => Name}, wait).

change(_Key, {set, Bytes}, _Conditions, _OnOutage) when byte_size(Bytes) > ?SIZE_MAX ->
    {error, {refused, <<"body_too_large">>, <<"a value has up to 32768 bytes">>}};
change(Key, Action, Conditions, OnOutage) ->
    Condition = condition(Action, maps:to_list(maps:remove(if_held, Conditions))),
    Job = #job{key = callsign_codec:key(Key), action = Action, condition = Condition},
    case Conditions of
        #{if_held := Name} -> call_guarded(Job, Name, OnOutage);
        #{} -> call(identify(Job))
    end.

%% A condition that is misspelt or does not apply is never ignored.
condition(_Action, []) -> any;
condition({set, _}, [{if_absent, true}]) -> absent;
condition(_Action, [{if_revision, Revision}]) when is_integer(Revision) -> Revision;
condition(_Action, _Others) -> error(badarg).

call_guarded(Job, Name, OnOutage) ->
    case callsign_tree:starter_above(Name) of
        none -> call_as_holder(Job, Name);
        _Starter -> call_in_tree(#write{job = Job, name = Name, on_outage = OnOutage})
    end.

call_as_holder(Job, Name) ->
    case callsign_holders:guard(Name) of
        {ok, Token} -> call(guard(Job, Name, Token));
        {error, Reason} -> {error, Reason}
    end.

%% An error would crash the caller, and count for a supervisor inside or above the tree. So it waits
%% after a refused token: either the child has taken the lock over, or the tree will be killed.
call_in_tree(#write{job = Job, name = Name, refused = Refused} = Write) ->
    case callsign_holders:guard(Name) of
        {ok, Token} when Token =:= passing; Token =:= Refused ->
            retry(Write);
        {ok, Token} ->
            Guarded = guard(Job, Name, Token),
            on_result(call(Guarded), Write#write{job = Guarded});
        {error, _} ->
            {error, Write#write.failure}
    end.

on_result({error, not_holder}, #write{job = #job{guard = {_, Token}}} = Write) ->
    call_in_tree(Write#write{refused = Token});
on_result({error, {unavailable, _}}, #write{on_outage = wait} = Write) ->
    retry(Write);
on_result({error, {unknown, _} = Reason}, #write{on_outage = wait} = Write) ->
    retry(Write#write{failure = Reason});
%% The refusal of a retry says nothing about the earlier attempt.
on_result({error, _}, #write{failure = {unknown, _} = Reason}) ->
    {error, Reason};
on_result(Result, _Write) ->
    Result.

retry(Write) ->
    timer:sleep(callsign_clock:jitter(?RETRY_MS)),
    call_in_tree(Write).

%% A retry with the same token keeps its idempotency key.
guard(#job{guard = {_, Token}} = Job, _Name, Token) -> Job;
guard(Job, Name, Token) -> identify(Job#job{guard = {callsign_codec:key(Name), Token}}).

identify(Job) ->
    Job#job{idempotency_key = binary:encode_hex(crypto:strong_rand_bytes(16))}.

call(#job{action = Action} = Job) ->
    Worker = worker(1 + erlang:phash2(queue(Job), worker_count())),
    try
        gen_server:call(Worker, {Job, callsign_clock:now()}, infinity)
    catch
        exit:{Reason, _} when Reason =:= noproc; Action =:= read -> {error, not_started};
        exit:_ -> {error, {unknown, <<"the application has stopped">>}}
    end.

queue(#job{guard = none}) -> self();
queue(#job{guard = {Name, _Token}}) -> Name.

-spec init([]) -> {ok, state()}.
init([]) ->
    case callsign_config:get(mode) of
        cluster ->
            {ok, #worker{client = callsign_request:new(), decided_at = callsign_clock:now()}};
        local ->
            {ok, {local, #{}}}
    end.

-spec handle_call({#job{}, callsign_clock:time()}, gen_server:from(), state()) ->
    {reply, result(), state(), timeout()}.
handle_call({#job{key = Key} = Job, _CalledAt}, _From, {local, Stored0}) ->
    {Result, Stored} = apply_locally(Job, maps:get(Key, Stored0, {<<>>, absent}), Stored0),
    {reply, {ok, Result}, {local, Stored}, infinity};
handle_call({Job, CalledAt}, _From, #worker{decided_at = DecidedAt} = Worker0) ->
    %% A queue that advances is no outage.
    Deadline = max(CalledAt, DecidedAt) + min(callsign_config:get(timeout_ms), ?REPEAT_MS_MAX),
    {Result, Worker} = send(Job, Deadline, Worker0),
    Outcome = outcome(Job#job.action, Result),
    {reply, Outcome, note_progress(Outcome, Worker), ?IDLE_MS}.

note_progress({error, Reason}, Worker) when Reason =/= not_holder -> Worker;
note_progress(_Decided, Worker) -> Worker#worker{decided_at = callsign_clock:now()}.

%% A job without a guard follows a move, unless the former cluster may have applied it.
send(#job{guard = none} = Job, Deadline, #worker{client = Client0} = Worker) ->
    Era = callsign_members:era(),
    {Result, Client} = submit(Job, Client0, maps:put(era, Era, request(Job)), Deadline),
    HasMoved = Era =/= callsign_members:era(),
    case Result of
        {error, {unavailable, _}} when HasMoved ->
            send(Job, Deadline, Worker#worker{client = Client});
        _ ->
            {Result, Worker#worker{client = Client}}
    end;
send(Job, Deadline, #worker{client = Client0, sequence = Least} = Worker) ->
    Request = maps:put(era, Job#job.era, request(Job)),
    {Result, Client, Sequence} = send_ordered(Job, Client0, Request, Least, Deadline),
    {Result, Worker#worker{client = Client, sequence = Sequence}}.

%% Sends the request again while another one overtakes it. Also returns the least next number.
send_ordered(Job, Client0, #{headers := Lines} = Request, Least, Deadline) ->
    Number = max(Least, callsign_clock:machine_us()),
    Line = ["Callsign-Sequence: ", integer_to_binary(Number), "\r\n"],
    {Result, Client} = submit(Job, Client0, Request#{headers := [Line, Lines]}, Deadline),
    IsSettled = callsign_request:unanswered(Client) =:= callsign_request:unanswered(Client0),
    case Result of
        {ok, #{body := #{<<"sequence">> := Demanded}}} ->
            Higher = catch_up(Demanded),
            {Last, Client1, Next} = send_ordered(Job, Client, Request, Higher, Deadline),
            {explain_overtaking(Last), Client1, Next};
        {ok, _} when IsSettled ->
            {Result, Client, Number};
        _ ->
            {Result, Client, Number + 1}
    end.

submit(#job{action = read}, Client, Request, Deadline) ->
    callsign_request:send(Client, Request, Deadline);
submit(#job{caller = Caller}, Client, Request, Deadline) ->
    callsign_writer:send(Client, Request, Deadline, Caller).

explain_overtaking({error, {Kind, Cause}}) when Kind =:= unavailable; Kind =:= unknown ->
    [Original | _] = binary:split(Cause, <<?OVERTAKEN>>),
    {error, {Kind, <<Original/binary, ?OVERTAKEN>>}};
explain_overtaking(Result) ->
    Result.

catch_up(Demanded) ->
    case Demanded > callsign_clock:machine_us() of
        true -> max(Demanded, ?SEQUENCE_SHARED);
        false -> Demanded
    end.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(_Timeout, #worker{client = Client} = Worker) ->
    {noreply, Worker#worker{client = callsign_request:disconnect(Client)}};
handle_info(_Message, State) ->
    {noreply, State}.

request(#job{action = read} = Job) ->
    #{target => target(Job), expect => bytes};
request(#job{action = Action, condition = Condition} = Job) ->
    Write = #{
        target => target(Job),
        expect => <<"key">>,
        headers => header(Condition),
        idempotency_key => Job#job.idempotency_key
    },
    case Action of
        remove -> Write#{method => "DELETE"};
        {set, Bytes} -> Write#{method => "PUT", body => Bytes}
    end.

target(#job{key = Key, guard = none}) ->
    Env = integer_to_binary(callsign_config:get(env_id)),
    ["/api/values?env_id=", Env, "&key=", callsign_codec:escape(Key)];
target(#job{guard = {Name, Token}} = Job) ->
    Plain = target(Job#job{guard = none}),
    [Plain, "&lock=", callsign_codec:escape(Name), "&token=", integer_to_binary(Token)].

header(any) -> [];
header(absent) -> "If-None-Match: *\r\n";
header(Revision) -> ["If-Match: \"", integer_to_binary(Revision), "\"\r\n"].

outcome(read, {ok, #{body := #{bytes := Bytes, etag := Revision}}}) -> {ok, {ok, Bytes, Revision}};
outcome({set, _}, {ok, #{body := #{<<"revision">> := Revision}}}) -> {ok, {ok, Revision}};
outcome(remove, {ok, _}) -> {ok, ok};
outcome(_, {error, {refused, <<"value_not_found">>, _}}) -> {ok, not_found};
outcome(_, {error, {refused, <<"value_exists">>, _}}) -> {ok, conflict};
outcome(_, {error, {refused, <<"precondition_failed">>, _}}) -> {ok, conflict};
outcome(_, {error, {refused, <<"lock_not_held">>, _}}) -> {error, not_holder};
outcome(_, {error, Reason}) -> {error, Reason}.

apply_locally(#job{action = Action}, {_, absent}, Stored) when Action =:= read; Action =:= remove ->
    {not_found, Stored};
apply_locally(#job{action = read}, {Bytes, Revision}, Stored) ->
    {{ok, Bytes, Revision}, Stored};
apply_locally(#job{condition = Wanted}, {_, Found}, Stored) when Wanted =/= any, Wanted =/= Found ->
    {conflict, Stored};
apply_locally(#job{key = Key, action = remove}, _Old, Stored) ->
    {ok, maps:remove(Key, Stored)};
apply_locally(#job{key = Key, action = {set, Bytes}}, _Old, Stored) ->
    Revision = erlang:unique_integer([positive, monotonic]),
    {{ok, Revision}, Stored#{Key => {Bytes, Revision}}}.
