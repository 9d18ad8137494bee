# The manual as a site with search: `make docs` builds it into build/site. docs/README.md has the same order of pages.
site_name: Quorate
site_dir: build/site
strict: true

theme:
  name: material
  font: false # the site loads nothing from other hosts
  icon:
    logo: material/database
  features: [navigation.tabs, navigation.footer, content.code.copy, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

not_in_nav: /adr/0*.md

extra_javascript: [search.js]

hooks: [harness/manual/site.py]

markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [build/typing] # has a link to services/ under its installed name
          options:
            docstring_style: null
            filters: ["!^_", "!^(request|within|named)$"]
            inherited_members: true
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_signature_annotations: true
            show_root_heading: true
            show_root_full_path: false
            show_source: false

nav:
  - Start:
      - README.md
      - install.md
      - tour.md
      - from-etcd.md
  - Deploy:
      - deploying.md
      - settings.md
      - tls.md
      - roster.md
      - helm.md
      - kubernetes.md
      - proxies.md
  - Operate:
      - running.md
      - operating.md
      - security.md
      - rotation.md
      - load.md
      - backup.md
      - continuous-backup.md
      - backup-targets.md
      - doctor.md
      - failures.md
      - repairs.md
  - Use:
      - console.md
      - quoratectl.md
      - times.md
      - export.md
      - clients.md
      - recipes.md
      - rest.md
      - v2.md
      - other-clients.md
  - Reference:
      - flags.md
      - commands.md
      - metrics.md
      - client-reference.md
      - performance.md
      - repository/CHANGELOG.md
  - Internals:
      - architecture.md
      - repository/services/README.md
      - repository/CONTRIBUTING.md
      - testing.md
      - etcd-faults.md
      - glossary.md
      - adr/README.md
