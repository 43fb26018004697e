%% @private
%% Tells callsign_moves on each node that a singleton leaves this one. An announcer then runs until
%% the successor has the name, or until it is known that this is no move, or no longer one.
%%
%% The registered process of this module reads the singletons for all announcers, which bounds the
%% connections.
-module(callsign_announcer).
-behaviour(gen_server).

-export([start_link/0, announce/1, await/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([announcement/0]).

%% How long a node that does not respond delays the stop.
-define(CONFIRM_MS, 250).
%% For calls that have found the leaving process just before the notice.
-define(GRACE_MS, 20).
-define(REPEAT_MS, 200).
%% A connection that was not used for this time is closed.
-define(IDLE_MS, 5000).

-opaque announcement() :: {Announcer :: pid(), Monitor :: reference()}.
-type client() :: callsign_request:client().

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% Never blocks. The announcer outlives the caller.
-spec announce(callsign_inquiry:turn()) -> announcement().
announce(Turn) ->
    Caller = self(),
    spawn_monitor(fun() -> run(Turn, Caller) end).

%% Returns when the holder may stop.
-spec await(announcement()) -> ok.
await({Announcer, Monitor}) ->
    receive
        {announced, Announcer} -> ok;
        {'DOWN', Monitor, process, Announcer, _Reason} -> ok
    end.

run(#{key := Key, child := Child, stop_ms := StopMs} = Turn, Caller) ->
    Env = callsign_config:get(env_id),
    Notice = #{env_id => Env, key => Key, leaving => Child, stop_ms => StopMs, announcer => self()},
    Nodes = [node() | nodes()],
    tell(Nodes, Notice),
    timer:sleep(?GRACE_MS),
    Caller ! {announced, self()},
    Until = callsign_clock:now() + StopMs + callsign_config:get(timeout_ms),
    follow(Turn, Notice, Nodes, Until).

%% A congested connection suspends the sender, so each node has its own.
tell(Nodes, Notice) ->
    Deadline = callsign_clock:now() + ?CONFIRM_MS,
    Senders = [spawn_monitor(callsign_moves, note, [Node, Notice]) || Node <- Nodes],
    lists:foreach(fun(Sender) -> await_sender(Sender, Deadline) end, Senders).

await_sender({Sender, Monitor}, Deadline) ->
    receive
        {'DOWN', Monitor, process, Sender, _Reason} -> true
    after callsign_clock:left(Deadline) -> demonitor(Monitor, [flush])
    end.

follow(Turn, Notice, Told, Until) ->
    case callsign_clock:left(Until) =:= 0 orelse is_called_off(Turn) orelse has_successor(Turn) of
        true ->
            ok;
        false ->
            timer:sleep(?REPEAT_MS),
            Newcomers = nodes() -- Told,
            tell(Newcomers, Notice),
            follow(Turn, Notice, Newcomers ++ Told, Until)
    end.

has_successor(#{name := Name, child := Child}) ->
    try callsign_names:find(Name) of
        Found -> Found =/= undefined andalso Found =/= Child
    catch
        exit:{callsign, {foreign_holder, _}} -> true;
        exit:{callsign, Reason} when Reason =/= not_started -> false
    end.

is_called_off(#{key := Key, token := Token}) ->
    Deadline = callsign_clock:now() + callsign_config:get(timeout_ms),
    case gen_server:call(?MODULE, {Key, Deadline}, infinity) of
        {ok, #{body := #{<<"singletons">> := [#{<<"pause">> := _}]}}} ->
            true;
        {ok, #{body := #{<<"singletons">> := [Singleton]}}} ->
            Holders = maps:values(maps:with([<<"holder">>, <<"last_end">>], Singleton)),
            lists:any(fun(Holder) -> has_other_cause(Holder, Token) end, Holders);
        {ok, #{body := #{<<"singletons">> := []}}} ->
            true;
        _Unknown ->
            false
    end.

has_other_cause(#{<<"token">> := Token, <<"cause">> := Cause}, Token) -> Cause =/= <<"moved">>;
has_other_cause(#{}, _Token) -> false.

-spec init([]) -> {ok, client()}.
init([]) ->
    {ok, callsign_request:new()}.

-spec handle_call({callsign_codec:key(), callsign_clock:time()}, gen_server:from(), client()) ->
    {reply, callsign_request:result(), client(), timeout()}.
handle_call({Key, Deadline}, _From, Client0) ->
    {Result, Client} = callsign_request:send(Client0, callsign_singleton:request(Key), Deadline),
    {reply, Result, Client, ?IDLE_MS}.

-spec handle_cast(term(), client()) -> {noreply, client(), timeout()}.
handle_cast(_Message, Client) ->
    {noreply, Client, ?IDLE_MS}.

-spec handle_info(term(), client()) -> {noreply, client()}.
handle_info(_Timeout, Client) ->
    {noreply, callsign_request:disconnect(Client)}.
