defmodule DemoTest do
  use ExUnit.Case

  @name {:via, :callsign, :cart}

  test "the singleton can be called" do
    assert Counter.next() == 1
  end

  # The supervisor outlives the test, so the run ends while it has the name.
  test "a process starts on demand" do
    {:ok, top} = DynamicSupervisor.start_link(strategy: :one_for_one)
    Process.unlink(top)
    {:ok, pid} = :callsign.whereis_or_start(:cart, top, {Demo.Echo, @name})
    assert :callsign.whereis_or_start(:cart, top, {Demo.Echo, @name}) == {:ok, pid}
    assert Demo.Echo.start_link(@name) == {:error, {:already_started, pid}}
    assert :cart in :callsign.local_names()

    unnamed = {Agent, fn -> 0 end}
    assert :callsign.whereis_or_start(:other, top, unnamed) == {:error, {:not_registered, :other}}
    assert [{_, ^pid, _, _}] = DynamicSupervisor.which_children(top)
  end
end
