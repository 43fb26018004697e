%% @private
%% Replaces the process callsign_lease in the local mode, and has its name. It grants every request,
%% because callsign_holders already keeps names unique within the node.
-module(callsign_local).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2]).

%% Twenty years, so that no pause of the node kills a holder.
-define(TTL_MS, (20 * 365 * 24 * 3600 * 1000)).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, callsign_lease}, ?MODULE, [], []).

%% Tokens begin at the present time, so that they also rise from one run to the next.
-spec init([]) -> {ok, callsign:token()}.
init([]) ->
    callsign_holders:proven(callsign_clock:now(), ?TTL_MS),
    {ok, erlang:system_time(microsecond)}.

-spec handle_call(await_releases, gen_server:from(), callsign:token()) ->
    {reply, ok, callsign:token()}.
handle_call(await_releases, _From, Token) ->
    {reply, ok, Token}.

-spec handle_cast(tuple(), callsign:token()) -> {noreply, callsign:token()}.
handle_cast({acquire, Ref, _Ticket, _Mode}, Token) ->
    callsign_holders:update([{Ref, {granted, Token}}]),
    {noreply, Token + 1};
handle_cast({release, _Ref}, Token) ->
    {noreply, Token}.
