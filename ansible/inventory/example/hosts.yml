# Three hosts. Copy this folder, and keep the copy where secrets are safe: the certificates' authority
# and generated secrets are put beside it (pki/, secrets/).
invoke_kv:
  hosts:
    kv1.example.org:
      invoke_kv_node_id: 1
      invoke_kv_address: 10.0.0.1
    kv2.example.org:
      invoke_kv_node_id: 2
      invoke_kv_address: 10.0.0.2
    kv3.example.org:
      invoke_kv_node_id: 3
      invoke_kv_address: 10.0.0.3
    # One that only holds copies, for reads far away and backups:
    # kv4.example.org:
    #   invoke_kv_node_id: 4
    #   invoke_kv_address: 10.9.0.4
    #   invoke_kv_role: reader
