# A static pod with a member, for kubelet.sh.
apiVersion: v1
kind: Pod
metadata: {name: member}
spec:
  containers:
    - name: member
      image: localhost/raftery-pause:dev
      imagePullPolicy: Never
      command:
        - /raftery-node
        - --data-dir=/data/member
        - --segment-bytes=1048576
        - --listen-client-urls=http://0.0.0.0:2379
        - --advertise-client-urls=http://localhost:2379
      resources: {limits: {memory: 512Mi}}
      volumeMounts: [{name: program, mountPath: /raftery-node}, {name: data, mountPath: /data}]
  volumes:
    - {name: program, hostPath: {path: /mnt/bin/raftery-node, type: File}}
    - {name: data, emptyDir: {}}
