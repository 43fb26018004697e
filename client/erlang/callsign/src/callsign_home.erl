%% @private
%% The replica that serves the lease and the watch of this node. It is drawn at random, so that the
%% nodes spread over the replicas. The heartbeats show whether it is too far away.
-module(callsign_home).

-export([init/0, endpoint/0, client/0, return_time/0, new/0, steer/3]).
-export_type([timing/0]).

%% An endpoint is too far away if it takes this much more than twice the time of another.
-define(NEAR_MS, 20).

-record(timing, {
    fastest_ms = #{} :: #{callsign_config:endpoint() => non_neg_integer()},
    %% Each of these gets one of the next heartbeats.
    visits = [] :: [callsign_config:endpoint()],
    return_at :: callsign_clock:time()
}).

-opaque timing() :: #timing{}.

-spec init() -> ok.
init() ->
    _ = draw(homes()),
    ok.

%% Draws again if a change of the members has ruled out the present home.
-spec endpoint() -> callsign_config:endpoint().
endpoint() ->
    choose(homes()).

%% It tries the home first, and then the others in a random order.
-spec client() -> callsign_request:client().
client() ->
    callsign_request:prefer(endpoint(), callsign_request:shuffled()).

%% When a client that is elsewhere tries the home again.
-spec return_time() -> callsign_clock:time().
return_time() ->
    Ttl = callsign_config:get(ttl_ms),
    callsign_clock:now() + Ttl + rand:uniform(2 * Ttl).

-spec new() -> timing().
new() ->
    #timing{return_at = return_time()}.

%% Notes the round trip of a heartbeat, and says where the next one goes.
-spec steer(callsign_config:endpoint(), non_neg_integer(), timing()) ->
    {callsign_config:endpoint() | anywhere, timing()}.
steer(Endpoint, Ms, #timing{fastest_ms = Fastest} = Timing0) ->
    Least = min(Ms, maps:get(Endpoint, Fastest, Ms)),
    Timing = Timing0#timing{fastest_ms = maps:with(homes(), Fastest#{Endpoint => Least})},
    case {callsign_clock:left(Timing#timing.return_at), Timing#timing.visits} of
        {0, []} -> visit(unmeasured(Timing), Timing);
        {0, [_Visited | Others]} -> visit(Others, Timing);
        _ -> {anywhere, Timing}
    end.

unmeasured(#timing{fastest_ms = Fastest}) ->
    case maps:get(endpoint(), Fastest, 0) > ?NEAR_MS of
        true -> homes() -- maps:keys(Fastest);
        false -> []
    end.

visit([Next | _] = Visits, Timing) ->
    {Next, Timing#timing{visits = Visits}};
visit([], #timing{fastest_ms = Fastest} = Timing) ->
    Home = choose(near(homes(), Fastest)),
    {Home, Timing#timing{visits = [], return_at = return_time()}}.

near(Homes, Fastest) ->
    case maps:values(maps:with(Homes, Fastest)) of
        [] ->
            Homes;
        Times ->
            Limit = 2 * lists:min(Times) + ?NEAR_MS,
            [Home || Home <- Homes, maps:get(Home, Fastest, 0) =< Limit]
    end.

choose(Endpoints) ->
    Present = persistent_term:get(?MODULE),
    case lists:member(Present, Endpoints) of
        true -> Present;
        false -> draw(Endpoints)
    end.

draw(Endpoints) ->
    [Home | _] = callsign_route:shuffle(Endpoints),
    persistent_term:put(?MODULE, Home),
    Home.

homes() ->
    callsign_roster:homes(callsign_members:roster()).
