%% @private
%% Times and deadlines, in milliseconds of Erlang's monotonic clock.
-module(callsign_clock).

-export([now/0, left/1, jitter/1]).
-export_type([time/0]).

-type time() :: integer().

-spec now() -> time().
now() ->
    erlang:monotonic_time(millisecond).

%% Adds up to half, so that nodes which have failed together do not retry together.
-spec jitter(non_neg_integer()) -> pos_integer().
jitter(Ms) ->
    Ms + rand:uniform(Ms div 2 + 1).

-spec left(time()) -> non_neg_integer().
left(Deadline) ->
    max(0, Deadline - erlang:monotonic_time(millisecond)).
