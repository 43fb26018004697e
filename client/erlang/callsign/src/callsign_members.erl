%% @private
%% The callsign_roster of this node. Its table belongs to the process that starts the application,
%% so it outlives all supervised processes. The process that receives a list also stores it: the
%% lease must not wait for a server.
%%
%% The rows are {roster, Generation, Roster, Era} and {heard_at, Time}. Each change of the roster
%% has a new generation.
-module(callsign_members).

-export([init/0, generation/0, roster/0, era/0, learn/2, confirm/1, move/1]).
-export([note_response/0, heard_at/0]).
-export_type([generation/0]).

%% The precision of heard_at/0. It saves most responses a write to the table.
-define(HEARD_MS, 100).

%% It is `none' while the application does not run.
-type generation() :: integer() | none.

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    true = ets:insert(?MODULE, [row(initial()), {heard_at, callsign_clock:now()}]),
    ok.

%% Read it before the roster, so that no change is missed.
-spec generation() -> generation().
generation() ->
    try
        ets:lookup_element(?MODULE, roster, 2)
    catch
        error:badarg -> none
    end.

-spec roster() -> callsign_roster:roster().
roster() ->
    try
        ets:lookup_element(?MODULE, roster, 3)
    catch
        error:badarg -> initial()
    end.

-spec era() -> callsign_roster:era().
era() ->
    try
        ets:lookup_element(?MODULE, roster, 4)
    catch
        error:badarg -> 0
    end.

%% The own cluster has responded.
-spec note_response() -> ok.
note_response() ->
    Now = callsign_clock:now(),
    try
        store_heard_at(heard_at(), Now)
    catch
        error:badarg -> ok
    end.

store_heard_at(Last, Now) when Now - Last < ?HEARD_MS ->
    ok;
store_heard_at(_Last, Now) ->
    true = ets:insert(?MODULE, {heard_at, Now}),
    ok.

-spec heard_at() -> callsign_clock:time().
heard_at() ->
    ets:lookup_element(?MODULE, heard_at, 2).

%% Takes the JSON of a list of members that the endpoint has sent, unless it is of another cluster.
-spec learn(callsign_config:endpoint(), binary()) -> ok | foreign.
learn(From, Text) ->
    try
        case callsign_config:get(fixed_endpoints) of
            true -> ok;
            false -> learn_if_own(From, Text)
        end
    catch
        %% The application has stopped during the request.
        exit:{callsign, not_started} -> ok;
        error:badarg -> ok
    end.

%% The comparison follows the update, so only one of several concurrent first lists counts.
learn_if_own(From, Text) ->
    update(fun(Roster) -> callsign_roster:learn(From, Text, resolved(), Roster) end),
    Own = callsign_roster:cluster(roster()),
    case callsign_roster:describe(Text) of
        {Other, _Addresses} when Other =/= Own, Own =/= none -> foreign;
        _ -> ok
    end.

%% See callsign_roster:confirm/2.
-spec confirm(callsign_roster:resolved()) -> ok.
confirm(Resolved) ->
    update(fun(Roster) -> callsign_roster:confirm(Resolved, Roster) end).

%% See callsign_roster:move/3. All holders must have stopped.
-spec move([{callsign_config:endpoint(), binary()}]) -> ok.
move(Lists) ->
    update(fun(Roster) -> callsign_roster:move(Lists, resolved(), Roster) end).

resolved() ->
    maps:from_list([{One, callsign_addresses:known(One)} || One <- callsign_config:get(endpoints)]).

update(Change) ->
    [{roster, Generation, Old, _Era}] = ets:lookup(?MODULE, roster),
    case Change(Old) of
        Old ->
            ok;
        New ->
            IfUnchanged = [{{roster, Generation, '_', '_'}, [], [{const, row(New)}]}],
            case ets:select_replace(?MODULE, IfUnchanged) of
                1 -> callsign_addresses:track(callsign_roster:endpoints(New));
                0 -> update(Change)
            end
    end.

initial() ->
    HasToken = callsign_config:get(token_file) =/= none,
    callsign_roster:new(callsign_config:get(endpoints), HasToken).

row(Roster) ->
    {roster, erlang:unique_integer(), Roster, callsign_roster:era(Roster)}.
