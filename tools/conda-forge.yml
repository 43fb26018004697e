# The compiler and libraries for a build without root: docs/install.md, "Without root".
channels:
  - conda-forge
  - nodefaults
dependencies:
  - autoconf
  - automake
  - binutils
  - c-compiler
  - curl
  - gnutls=3.8
  - libcurl=8
  - libmicrohttpd=1.0
  - libtool
  - libuv=1.52
  - make
  - pkg-config
  - xz
  - zlib # pkg-config needs it for libcurl
  # For ./check unit smoke:
  - cmocka
  - jansson
  - openssl
  - procps-ng
  - python=3.15
  - unzip
  - zstd
