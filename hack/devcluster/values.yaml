# Chart values for the development cluster: use the locally built and loaded images.
image: {repository: localhost/raftery-operator, tag: dev}
nodeImage: {repository: localhost/raftery-node, tag: dev}
mongodb:
  image: {repository: localhost/raftery-mongodb, tag: dev}
imagePullPolicy: Never
