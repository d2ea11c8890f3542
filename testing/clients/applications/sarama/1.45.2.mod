module client

go 1.27.0

require github.com/IBM/sarama v1.45.2
