%% @private
%% Decides from the results of surveys whether the node moves to another cluster: rule 35 of
%% docs/internals/clients.md. This module only computes; callsign_survey asks and acts.
-module(callsign_evidence).

-export([weigh/2]).
-export_type([finding/0, survey/0, absence/0, ground/0]).

%% After this time without a response, the own cluster is gone.
-define(GONE_MS, 20000).

-type time() :: callsign_clock:time().
%% `unasked': the node could not open a socket or its credentials.
-type finding() ::
    own | {other, Cluster :: binary(), [callsign_roster:address()]} | unusable | silent | unasked.
%% `has_new_names': all given endpoints are host names, and none of their addresses is familiar.
%% `listed' has the addresses of the last own list, and `heard_at' is the last own response.
-type survey() :: #{
    given := [finding()],
    learned := [finding()],
    has_new_names := boolean(),
    listed := [callsign_roster:address()],
    heard_at := time(),
    previous_at := time(),
    now := time()
}.
%% Since when the given addresses have agreed on this cluster, while no learned endpoint was own.
-type absence() :: {Cluster :: binary(), Since :: time()} | none.
-type ground() :: names_moved | replaced | gone.

%% Takes the absence that the previous survey has returned.
-spec weigh(survey(), absence()) -> {{move, ground()} | warn | stay | repeat, absence()}.
weigh(#{given := Given, learned := Learned} = Survey, Absence) ->
    IsIncomplete = lists:member(unasked, Given ++ Learned),
    Others = [Cluster || {other, Cluster, _} <- Given],
    IsEnough = 2 * length(Others) >= length(Given) andalso not lists:member(own, Given),
    HasUnusable = lists:member(unusable, Given),
    case lists:usort(Others) of
        _ when IsIncomplete -> {repeat, none};
        [Agreed] when IsEnough -> weigh_agreement(Agreed, Survey, Absence);
        [] when not HasUnusable -> {stay, none};
        _ -> {warn, none}
    end.

weigh_agreement(_Cluster, #{has_new_names := true}, _Absence) ->
    {{move, names_moved}, none};
weigh_agreement(Cluster, #{heard_at := HeardAt, now := Now} = Survey, Absence) ->
    WasPaused = Now - map_get(previous_at, Survey) >= ?GONE_MS,
    Since =
        case Absence of
            {Cluster, Time} when not WasPaused -> max(Time, HeardAt);
            _ -> Now
        end,
    IsPresent = lists:member(own, map_get(learned, Survey)),
    IsReplaced = is_replaced(Survey),
    if
        IsPresent -> {warn, none};
        IsReplaced -> {{move, replaced}, none};
        Now - Since >= ?GONE_MS -> {{move, gone}, none};
        true -> {warn, {Cluster, Since}}
    end.

is_replaced(#{given := Given, listed := Listed}) ->
    Lists = [Addresses || {other, _, Addresses} <- Given],
    lists:any(fun(Addresses) -> Listed -- Addresses =:= [] end, Lists).
