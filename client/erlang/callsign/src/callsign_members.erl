%% @private
%% The callsign_roster of this node. Its table belongs to the process that starts the application,
%% so it outlives all supervised processes. The process that receives a list also stores it: the
%% lease must not wait for a server.
%%
%% The only row is {roster, Generation, Roster}. Each change has a new generation.
-module(callsign_members).

-export([init/0, generation/0, roster/0, learn/2]).
-export_type([generation/0]).

%% It is `none' while the application does not run.
-type generation() :: integer() | none.

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    true = ets:insert(?MODULE, row(initial())),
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

%% Takes the JSON of a list of members that the endpoint has sent.
-spec learn(callsign_config:endpoint(), binary()) -> ok.
learn(From, Text) ->
    try
        case callsign_config:get(fixed_endpoints) of
            true -> ok;
            false -> update(From, Text)
        end
    catch
        %% The application has stopped during the request.
        exit:{callsign, not_started} -> ok;
        error:badarg -> ok
    end.

update(From, Text) ->
    [{roster, Generation, Old}] = ets:lookup(?MODULE, roster),
    Given = callsign_config:get(endpoints),
    Resolved = maps:from_list([{One, callsign_addresses:known(One)} || One <- Given]),
    case callsign_roster:learn(From, Text, Resolved, Old) of
        Old ->
            ok;
        New ->
            IfUnchanged = [{{roster, Generation, '_'}, [], [{const, row(New)}]}],
            case ets:select_replace(?MODULE, IfUnchanged) of
                1 -> callsign_addresses:track(callsign_roster:endpoints(New));
                0 -> update(From, Text)
            end
    end.

initial() ->
    HasToken = callsign_config:get(token_file) =/= none,
    callsign_roster:new(callsign_config:get(endpoints), HasToken).

row(Roster) ->
    {roster, erlang:unique_integer(), Roster}.
