%% @private
%% The order in which one client tries the endpoints. This record only computes.
%%
%% The homes of callsign_roster take turns. Learned endpoints and former members are reserves, which
%% have their own times in callsign_reserves. A reserve that has responded is used until it fails.
-module(callsign_route).

-export([new/1, update/2, prefer/2, abandon/1]).
-export([present/1, homes/1, reserves/1, alternatives/1, has/2, shuffle/1]).
-export_type([route/0]).

-record(route, {
    %% The present endpoint, if that is no home. Otherwise it is the first home.
    detour = none :: endpoint() | none,
    homes :: [endpoint()],
    reserves = [] :: [endpoint()],
    former = [] :: [endpoint()]
}).

-opaque route() :: #route{}.
-type endpoint() :: callsign_config:endpoint().

-spec new([endpoint()]) -> route().
new(Given) ->
    #route{homes = Given}.

%% The endpoints that remain keep their order. New ones follow in a random order, so that the nodes
%% spread over them.
-spec update(callsign_roster:roster(), route()) -> route().
update(Roster, #route{detour = Detour, homes = Homes, reserves = Reserves}) ->
    Learned = callsign_roster:learned(Roster),
    Former = callsign_roster:former(Roster),
    Route = #route{
        homes = merge(Homes, callsign_roster:homes(Roster)),
        reserves = merge(Reserves, Learned) ++ lists:usort(Former),
        former = Former
    },
    case lists:member(Detour, Learned) of
        true -> prefer(Detour, Route);
        false -> Route
    end.

%% Makes it the present endpoint, even if the route does not have it.
-spec prefer(endpoint(), route()) -> route().
prefer(Endpoint, #route{homes = Homes, reserves = Reserves} = Route0) ->
    Route = Route0#route{reserves = common([Endpoint], Reserves) ++ (Reserves -- [Endpoint])},
    case lists:member(Endpoint, Homes) of
        true -> Route#route{detour = none, homes = [Endpoint | Homes -- [Endpoint]]};
        false -> Route#route{detour = Endpoint}
    end.

%% Moves on to the next home.
-spec abandon(route()) -> route().
abandon(#route{homes = Homes, reserves = Reserves} = Route) ->
    Failed = present(Route),
    Route#route{detour = none, homes = to_end(Failed, Homes), reserves = to_end(Failed, Reserves)}.

-spec present(route()) -> endpoint().
present(#route{detour = none, homes = [First | _]}) -> First;
present(#route{detour = Detour}) -> Detour.

-spec homes(route()) -> [endpoint()].
homes(#route{homes = Homes}) ->
    Homes.

-spec reserves(route()) -> [endpoint()].
reserves(#route{reserves = Reserves}) ->
    Reserves.

%% The endpoints that are worth a spare connection, the best one first.
-spec alternatives(route()) -> [endpoint()].
alternatives(#route{homes = Homes, reserves = Reserves, former = Former} = Route) ->
    All = Homes ++ (Reserves -- Homes),
    All -- [present(Route) | Former].

-spec has(endpoint(), route()) -> boolean().
has(Endpoint, #route{homes = Homes, reserves = Reserves}) ->
    lists:member(Endpoint, Homes) orelse lists:member(Endpoint, Reserves).

-spec shuffle([endpoint()]) -> [endpoint()].
shuffle(Endpoints) ->
    Numbered = [{rand:uniform(), Endpoint} || Endpoint <- Endpoints],
    [Endpoint || {_, Endpoint} <- lists:sort(Numbered)].

merge(Old, New) ->
    common(Old, New) ++ shuffle(New -- Old).

to_end(Endpoint, Endpoints) ->
    (Endpoints -- [Endpoint]) ++ common([Endpoint], Endpoints).

common(Endpoints, Others) ->
    [Endpoint || Endpoint <- Endpoints, lists:member(Endpoint, Others)].
