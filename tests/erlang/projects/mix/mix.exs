# test_projects.py adds counter.ex and runtime.exs from the README, and replaces :from_readme.
defmodule Demo.MixProject do
  use Mix.Project

  def project, do: [app: :demo, version: "1.0.0", deps: [:from_readme]]
  def application, do: [mod: {Demo, []}, extra_applications: [:logger]]
end
