%% @private
%% The workers that look names up in the cluster. Their number bounds the connections.
-module(callsign_lookup).
-behaviour(gen_server).

-export([child_specs/0, entry/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WORKERS, 16).
%% A worker may still serve a request with a slightly later deadline.
-define(SLACK_MS, 1000).

-type result() :: {ok, map() | none} | {error, callsign:reason()}.
-type state() :: {callsign_request:client(), LastFailure :: callsign:reason()}.

-spec child_specs() -> [supervisor:child_spec()].
child_specs() ->
    [
        #{id => worker(N), start => {gen_server, start_link, [{local, worker(N)}, ?MODULE, [], []]}}
     || N <- lists:seq(0, ?WORKERS - 1)
    ].

%% A linearizable read of the entry and its node.
-spec entry(callsign_codec:key(), callsign_clock:time()) -> result().
entry(Key, Deadline) ->
    Worker = worker(erlang:phash2(self(), ?WORKERS)),
    try
        gen_server:call(Worker, {Key, Deadline}, callsign_clock:left(Deadline) + ?SLACK_MS)
    catch
        exit:{timeout, _} -> {error, overloaded()};
        exit:_ -> {error, not_started}
    end.

worker(Number) ->
    list_to_atom("callsign_lookup_" ++ integer_to_list(Number)).

overloaded() ->
    {unavailable, <<"the lookup has waited too long for a connection">>}.

-spec init([]) -> {ok, state()}.
init([]) ->
    {ok, {callsign_request:new(), overloaded()}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, result(), state()}.
handle_call({Key, Deadline}, _From, {Client, LastFailure} = State) ->
    case callsign_clock:left(Deadline) of
        0 -> {reply, {error, LastFailure}, State};
        _ -> ask(Client, Key, Deadline)
    end.

ask(Client0, Key, Deadline) ->
    Env = integer_to_binary(callsign_config:get(env_id)),
    Target = ["/api/registry?node=true&env_id=", Env, "&name=", callsign_codec:escape(Key)],
    Request = #{target => Target, expect => <<"node_id">>},
    {Result, Client} = callsign_request:send(Client0, Request, Deadline),
    Healthy = {Client, overloaded()},
    case Result of
        {ok, #{body := Entry}} -> {reply, {ok, Entry}, Healthy};
        {error, {refused, <<"process_not_found">>, _}} -> {reply, {ok, none}, Healthy};
        {error, Reason} -> {reply, {error, Reason}, {Client, Reason}}
    end.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(_Message, State) ->
    {noreply, State}.
