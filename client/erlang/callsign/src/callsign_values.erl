%% @private
%% Reads and writes values. A caller uses one of a fixed number of workers, which bounds the
%% connections. In the local mode, a single worker stores the values itself.
-module(callsign_values).
-behaviour(gen_server).

-export([child_specs/0, read/1, change/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WORKERS, 16).
-define(SIZE_MAX, 32768).
%% A worker closes a connection that was not used for this time.
-define(IDLE_MS, 5000).
%% Half of the time for which the cluster remembers an idempotency key.
-define(REPEAT_MS_MAX, 300000).

-record(job, {
    key :: callsign_codec:key(),
    action :: read | remove | {set, binary()},
    condition = any :: any | absent | callsign:revision(),
    guard = none :: {callsign_codec:key(), callsign:token()} | none
}).

-type stored() :: #{callsign_codec:key() => {binary(), callsign:revision()}}.
-type state() :: {cluster, callsign_request:client()} | {local, stored()}.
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
change(_Key, {set, Bytes}, _Conditions) when byte_size(Bytes) > ?SIZE_MAX ->
    {error, {refused, <<"body_too_large">>, <<"a value has up to 32768 bytes">>}};
change(Key, Action, Conditions) ->
    Condition = condition(Action, maps:to_list(maps:remove(if_held, Conditions))),
    Job = #job{key = callsign_codec:key(Key), action = Action, condition = Condition},
    case Conditions of
        #{if_held := Name} -> call_guarded(Job, Name);
        #{} -> call(Job)
    end.

%% A condition that is misspelt or does not apply is never ignored.
condition(_Action, []) -> any;
condition({set, _}, [{if_absent, true}]) -> absent;
condition(_Action, [{if_revision, Revision}]) when is_integer(Revision) -> Revision;
condition(_Action, _Others) -> error(badarg).

call_guarded(Job, Name) ->
    case callsign_holders:token(Name) of
        {ok, Token} -> call(Job#job{guard = {callsign_codec:key(Name), Token}});
        {error, Reason} -> {error, Reason}
    end.

call(#job{action = Action} = Job) ->
    Worker = worker(1 + erlang:phash2(self(), worker_count())),
    Deadline = callsign_clock:now() + min(callsign_config:get(timeout_ms), ?REPEAT_MS_MAX),
    try
        gen_server:call(Worker, {Job, Deadline}, infinity)
    catch
        exit:{Reason, _} when Reason =:= noproc; Action =:= read -> {error, not_started};
        exit:_ -> {error, {unknown, <<"the application has stopped">>}}
    end.

-spec init([]) -> {ok, state()}.
init([]) ->
    case callsign_config:get(mode) of
        cluster -> {ok, {cluster, callsign_request:new()}};
        local -> {ok, {local, #{}}}
    end.

-spec handle_call({#job{}, callsign_clock:time()}, gen_server:from(), state()) ->
    {reply, result(), state(), timeout()}.
handle_call({#job{key = Key} = Job, _Deadline}, _From, {local, Stored0}) ->
    {Result, Stored} = apply_locally(Job, maps:get(Key, Stored0, {<<>>, absent}), Stored0),
    {reply, {ok, Result}, {local, Stored}, infinity};
handle_call({#job{action = Action} = Job, Deadline}, _From, {cluster, Client0}) ->
    {Result, Client} = callsign_request:send(Client0, request(Job), Deadline),
    {reply, outcome(Action, Result), {cluster, Client}, ?IDLE_MS}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(_Timeout, {cluster, Client}) ->
    {noreply, {cluster, callsign_request:disconnect(Client)}};
handle_info(_Message, State) ->
    {noreply, State}.

request(#job{action = read} = Job) ->
    #{target => target(Job), expect => bytes};
request(#job{action = Action, condition = Condition} = Job) ->
    Write = #{
        target => target(Job),
        expect => <<"key">>,
        headers => header(Condition),
        idempotency_key => binary:encode_hex(crypto:strong_rand_bytes(16))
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
