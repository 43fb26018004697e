%% @private
%% Tells the cluster that singletons have started: rule 44 of docs/internals/clients.md. A fixed
%% number of workers sends the reports, which bounds the connections.
%%
%% A report that a restart overtakes is dropped, because the new child reports with its own token.
-module(callsign_starts).
-behaviour(gen_server).

-export([child_specs/0, report/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WORKERS, 16).
%% The pause between two attempts doubles.
-define(PAUSE_MS_MIN, 50).
-define(PAUSE_MS_MAX, 1000).
%% A worker closes a connection that was not used for this time.
-define(IDLE_MS, 5000).

-type client() :: callsign_request:client().

-spec child_specs() -> [supervisor:child_spec()].
child_specs() ->
    [
        #{id => worker(N), start => {gen_server, start_link, [{local, worker(N)}, ?MODULE, [], []]}}
     || N <- lists:seq(1, ?WORKERS)
    ].

worker(Number) ->
    list_to_atom(lists:concat([?MODULE, "_", Number])).

%% Never blocks. In the local mode, there is no worker, and nothing happens.
-spec report(callsign_codec:key(), callsign:token()) -> ok.
report(Key, Token) ->
    gen_server:cast(worker(1 + erlang:phash2(Key, ?WORKERS)), {Key, Token}).

-spec init([]) -> {ok, client()}.
init([]) ->
    {ok, callsign_request:new()}.

-spec handle_call(term(), gen_server:from(), client()) -> {reply, ok, client(), timeout()}.
handle_call(_Request, _From, Client) ->
    {reply, ok, Client, ?IDLE_MS}.

-spec handle_cast({callsign_codec:key(), callsign:token()}, client()) ->
    {noreply, client(), timeout()}.
handle_cast({Key, Token}, Client) ->
    {noreply, deliver(Key, Token, ?PAUSE_MS_MIN, Client), ?IDLE_MS}.

-spec handle_info(term(), client()) -> {noreply, client()}.
handle_info(_Timeout, Client) ->
    {noreply, callsign_request:disconnect(Client)}.

deliver(Key, Token, PauseMs, Client0) ->
    case callsign_endings:is_working(Key, Token) andalso send(Key, Token, Client0) of
        false ->
            Client0;
        {settled, Client} ->
            Client;
        {failed, Client} ->
            timer:sleep(callsign_clock:jitter(PauseMs)),
            deliver(Key, Token, min(2 * PauseMs, ?PAUSE_MS_MAX), callsign_request:abandon(Client))
    end.

send(Key, Token, Client0) ->
    Env = callsign_config:get(env_id),
    Body = #{env_id => Env, name => Key, node_id => callsign_lease:node_id(), token => Token},
    Post = #{method => "POST", target => "/api/singletons/report", body => Body, expect => any},
    Deadline = callsign_clock:now() + callsign_config:get(timeout_ms),
    {Result, Client} = callsign_request:send(Client0, Post, Deadline),
    {judge(Result), Client}.

%% A cluster that takes no reports does not wait for them either. The 404 of a proxy has no code.
judge({ok, #{status := 200, body := #{<<"changed">> := _}}}) -> settled;
judge({ok, #{status := 404, body := #{<<"code">> := _}}}) -> settled;
judge({ok, #{body := #{<<"code">> := <<"upgrade_in_progress">>}}}) -> settled;
judge(_Failure) -> failed.
