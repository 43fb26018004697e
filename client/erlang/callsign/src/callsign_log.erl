%% @private
%% Logs one warning for each outage, and one line when it is over. This is a process of its own,
%% because a log handler may block its caller.
-module(callsign_log).
-behaviour(gen_server).

-export([start_link/0, report/2, killed/3, stays/1, moves/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-include_lib("kernel/include/logger.hrl").

%% An election among the replicas is shorter, and is not worth a warning.
-define(OUTAGE_MS, 1000).

-type duty() :: heartbeat | locks | watch.
-type failures() :: {First :: callsign_clock:time(), Last :: callsign_clock:time()}.
-type state() :: {Failing :: #{duty() => failures()}, HasWarned :: boolean()}.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec report(duty(), ok | {error, callsign:reason()}) -> ok.
report(Duty, Result) ->
    gen_server:cast(?MODULE, {Duty, Result}).

-spec killed(pid(), callsign_codec:key(), callsign:loss() | overdue) -> ok.
killed(Pid, Key, Why) ->
    gen_server:cast(?MODULE, {killed, Pid, Key, Why}).

%% These given endpoints do not lead to the own cluster.
-spec stays([callsign_config:endpoint()]) -> ok.
stays(Endpoints) ->
    gen_server:cast(?MODULE, {stays, Endpoints}).

-spec moves(callsign_evidence:ground()) -> ok.
moves(Ground) ->
    gen_server:cast(?MODULE, {moves, Ground}).

-spec init([]) -> {ok, state()}.
init([]) ->
    {ok, {#{}, false}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, ok, state()}.
handle_call(_Request, _From, State) ->
    {reply, ok, State}.

-spec handle_cast(tuple(), state()) -> {noreply, state()}.
handle_cast({killed, Pid, Key, Why}, State) ->
    ?LOG_WARNING("callsign: killed ~p, the holder of ~ts: ~s", [Pid, Key, describe_loss(Why)]),
    {noreply, State};
handle_cast({stays, Endpoints}, State) ->
    ?LOG_WARNING(
        "callsign: found another cluster, or a refused certificate, at ~ts; "
        "this node stays in its own cluster; check its endpoints",
        [lists:join(", ", [Authority || #{authority := Authority} <- Endpoints])]
    ),
    {noreply, State};
handle_cast({moves, Ground}, State) ->
    ?LOG_WARNING(
        "callsign: this node kills its holders and moves to another cluster: ~s",
        [describe_ground(Ground)]
    ),
    {noreply, State};
handle_cast({Duty, ok}, {Failing0, HasWarned}) ->
    case maps:filter(fun is_current/2, maps:remove(Duty, Failing0)) of
        Failing when HasWarned, map_size(Failing) =:= 0 ->
            ?LOG_NOTICE("callsign: the registry works again"),
            {noreply, {Failing, false}};
        Failing ->
            {noreply, {Failing, HasWarned}}
    end;
handle_cast({Duty, {error, Reason}}, {Failing0, HasWarned}) ->
    Now = callsign_clock:now(),
    {Since, _} = maps:get(Duty, Failing0, {Now, Now}),
    Failing = Failing0#{Duty => {Since, Now}},
    case callsign_clock:left(Since + ?OUTAGE_MS) of
        0 when not HasWarned ->
            ?LOG_WARNING("callsign: the registry cannot be used: ~ts", [describe(Reason)]),
            {noreply, {Failing, true}};
        _ ->
            {noreply, {Failing, HasWarned}}
    end.

%% Requests for locks are not retried after their callers have given up, so no success may follow.
is_current(locks, {_First, Last}) -> callsign_clock:left(Last + ?OUTAGE_MS) > 0;
is_current(_Duty, _Failures) -> true.

describe_ground(names_moved) -> "the host names of its endpoints lead there now";
describe_ground(replaced) -> "that one has all addresses of the former cluster";
describe_ground(gone) -> "its endpoints lead there, and the former cluster does not respond".

describe_loss(removed) -> "the name was removed or replaced";
describe_loss(overdue) -> "it has not stopped in time after a move or pause";
describe_loss(lease_ended) -> "the lease has ended";
describe_loss(no_proof) -> "the lease could not be renewed".

describe({unavailable, Cause}) -> Cause;
describe({refused, Code, Detail}) -> [Code, " (", Detail, ")"].
