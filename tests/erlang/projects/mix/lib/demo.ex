defmodule Demo.Echo do
  use GenServer

  def start_link(name), do: GenServer.start_link(__MODULE__, nil, name: name)

  @impl true
  def init(state), do: {:ok, state}

  @impl true
  def handle_call(message, _from, state), do: {:reply, message, state}
end

defmodule Demo do
  use Application

  @server {:via, :callsign, Demo.Echo}
  @agent {:via, :callsign, "agent"}
  @supervisor {:via, :callsign, {:supervisor, 1}}
  @child {:via, :callsign, %{child: 1}}

  @impl true
  def start(_type, []) do
    :from_readme
  end

  def main do
    for line <- IO.stream(:stdio, :line) do
      IO.puts("response: #{run(String.trim(line))}")
    end
  end

  defp run("next") do
    case {Counter.next(), :callsign.whereis_name(:counter)} do
      {_count, :undefined} -> ""
      {count, pid} -> "#{node(pid)} #{count}"
    end
  catch
    :exit, _ -> ""
  end

  defp run("start") do
    Enum.map_join(start_named(), " ", fn
      {:ok, _pid} -> "started"
      {:error, {:already_started, pid}} -> node(pid)
    end)
  end

  defp run("use") do
    :hello = GenServer.call(@server, :hello)
    :ok = Agent.cast(@agent, &(&1 + 1))
    1 = Agent.get(@agent, & &1)
    {:ok, child} = DynamicSupervisor.start_child(@supervisor, {Demo.Echo, @child})
    ^child = GenServer.whereis(@child)
    node(child)
  end

  defp run("stop") do
    :ok = GenServer.stop(@server)
    :ok = Agent.stop(@agent)
    :ok = DynamicSupervisor.stop(@supervisor)
  end

  defp run("count") do
    Enum.count([@server, @agent, @supervisor, @child], &GenServer.whereis/1)
  end

  defp start_named do
    [
      Demo.Echo.start_link(@server),
      Agent.start_link(fn -> 0 end, name: @agent),
      DynamicSupervisor.start_link(strategy: :one_for_one, name: @supervisor)
    ]
  end
end
